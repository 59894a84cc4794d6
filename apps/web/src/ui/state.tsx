import type { ComponentChildren } from 'preact';

/** The severity of a status. Each has its own shape, so that colour is not the only cue. */
export type Severity = 'good' | 'partly' | 'bad' | 'none';

const SHAPES: Readonly<Record<Severity, string>> = {
  good: 'M5 1a4 4 0 1 0 0 8 4 4 0 0 0 0-8z',
  partly: 'M5 .9a4.1 4.1 0 1 0 0 8.2A4.1 4.1 0 0 0 5 .9zm0 1.3v5.6a2.8 2.8 0 0 1 0-5.6z',
  bad: 'M5 .8 9.6 9H.4z',
  none: 'M5 .9a4.1 4.1 0 1 0 0 8.2A4.1 4.1 0 0 0 5 .9zm0 1.3a2.8 2.8 0 1 1 0 5.6 2.8 2.8 0 0 1 0-5.6z',
};

export function State({ mood, children }: { readonly mood: Severity; readonly children: ComponentChildren }) {
  return (
    <span class={`state ${mood}`}>
      <svg viewBox="0 0 10 10" aria-hidden="true">
        <path d={SHAPES[mood]} />
      </svg>
      {children}
    </span>
  );
}
