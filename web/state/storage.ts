type Area = 'localStorage' | 'sessionStorage';

/** Browsers that block site data throw on any access. The console then loses its state on reload. */
function open(area: Area): Storage | undefined {
  try {
    return window[area];
  } catch {
    return undefined;
  }
}

/** Keys include the path, because several clusters can share one origin behind a proxy. */
const keyOf = (name: string): string => `flotilla:${location.pathname}:${name}`;

export function loadItem(area: Area, name: string): string | undefined {
  return open(area)?.getItem(keyOf(name)) ?? undefined;
}

export function saveItem(area: Area, name: string, value: string | undefined): void {
  if (value === undefined) open(area)?.removeItem(keyOf(name));
  else open(area)?.setItem(keyOf(name), value);
}
