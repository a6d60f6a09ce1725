import { loadItem, saveItem } from '../state/storage.ts';

/** Without a saved choice, the style sheet follows the system's theme. */
export function applyTheme(theme = loadItem('localStorage', 'theme')): void {
  if (theme !== undefined) document.documentElement.dataset['theme'] = theme;
}

export function toggleTheme(): void {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light';
  const theme = (document.documentElement.dataset['theme'] ?? system) === 'dark' ? 'light' : 'dark';
  applyTheme(theme);
  saveItem('localStorage', 'theme', theme);
}
