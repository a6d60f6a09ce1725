import type { ComponentChildren, VNode } from 'preact';
import { useEffect } from 'preact/hooks';
import { formatTime } from './format.ts';

interface SectionProps {
  readonly title: string;
  readonly subtitle?: ComponentChildren;
  readonly actions?: ComponentChildren;
  readonly children: ComponentChildren;
}

export function Page({ title, status, subtitle, actions, children }: SectionProps & { status?: VNode }): VNode {
  useEffect(() => {
    document.title = `${title} · Flotilla`;
  }, [title]);
  return (
    <>
      <header class="page-header">
        <div>
          <div class="actions">
            <h1>{title}</h1>
            {status}
          </div>
          <p class="muted">{subtitle}</p>
        </div>
        <div class="actions">{actions}</div>
      </header>
      {children}
    </>
  );
}

export function Card({ title, subtitle, actions, children }: SectionProps): VNode {
  return (
    <section class="card" aria-label={title}>
      <header>
        <div>
          <h2>{title}</h2>
          {subtitle && <p class="muted">{subtitle}</p>}
        </div>
        <div class="actions">{actions}</div>
      </header>
      {children}
    </section>
  );
}

export function Stat({ label, value, note }: { label: string; value: ComponentChildren; note?: string }): VNode {
  return (
    <dl class="stat">
      <dt>{label}</dt>
      <dd class="stat-value">{value}</dd>
      <dd class="muted">{note}</dd>
    </dl>
  );
}

/** A list of labelled values. Rows without a value are omitted. */
export function Facts({ facts }: { facts: Readonly<Record<string, ComponentChildren>> }): VNode {
  const shown = Object.entries(facts).filter(([, value]) => Boolean(value) || value === 0);
  return (
    <dl class="facts">
      {shown.map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export type Tone = 'good' | 'warning' | 'bad' | 'info' | 'neutral';

export function Badge({ tone = 'neutral', children }: { tone?: Tone; children: ComponentChildren }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Status({ tone, label }: { tone: Tone; label: string }): VNode {
  return <span class={`badge status ${tone}`}>{label}</span>;
}

export function Time({ value }: { value: string }): VNode {
  return (
    <time dateTime={value} title={value}>
      {formatTime(value)}
    </time>
  );
}
