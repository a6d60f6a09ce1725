import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { Button, type ButtonProps } from './button.tsx';

const CONFIRMATION_MS = 1500;

async function copy(text: string): Promise<void> {
  if (isSecureContext) return navigator.clipboard.writeText(text);
  // Plain HTTP on a remote host has no clipboard API.
  const onCopy = (event: ClipboardEvent): void => {
    event.clipboardData?.setData('text/plain', text);
    event.preventDefault();
  };
  document.addEventListener('copy', onCopy);
  const isCopied = document.execCommand('copy');
  document.removeEventListener('copy', onCopy);
  if (!isCopied) throw new Error('the browser denied access to the clipboard');
}

export function CopyButton({ text, label, variant }: ButtonProps & { text: (click: Event) => string }): VNode {
  const [result, setResult] = useState<'Copied' | 'Could not copy'>();
  const run = async (click: Event): Promise<void> => {
    try {
      await copy(text(click));
      setResult('Copied');
    } catch {
      setResult('Could not copy');
    }
    setTimeout(() => setResult(undefined), CONFIRMATION_MS);
  };
  const icon = result === undefined ? 'copy' : result === 'Copied' ? 'check' : 'warning';
  return <Button label={result ?? label} icon={icon} variant={variant} onClick={(click) => void run(click)} />;
}

export function Snippet({ text }: { text: string }): VNode {
  return (
    <div class="snippet">
      <pre>{text}</pre>
      <CopyButton label="Copy" variant="icon-only" text={() => text} />
    </div>
  );
}

export function Secret({ secret }: { secret: string }): VNode {
  return (
    <>
      <p>Copy this secret now. It will not be shown again.</p>
      <Snippet text={secret} />
    </>
  );
}
