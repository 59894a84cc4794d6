import { isRestricted } from '../menu.ts';
import { mayAudit } from '../session.ts';
import { listParts } from './remedies.ts';

/** Renders an error, an Explanation or a message as inline text, with links to the views that the user may open. */
export function Explanation({ of }: { readonly of: unknown }) {
  const parts = listParts(of).map((part) => {
    if (typeof part === 'string') return part;
    return isRestricted(part.path) && !mayAudit() ? (
      part.name
    ) : (
      <a key={part.path} href={part.path}>
        {part.name}
      </a>
    );
  });
  return <>{parts}</>;
}

interface ProblemProps {
  /** An error or a message. Undefined or empty if there is no problem. */
  readonly of: unknown;
  /** Reserves a line in a form, so that the buttons do not move when an error appears. */
  readonly isInForm?: boolean;
}

export function Problem({ of = '', isInForm = false }: ProblemProps) {
  if (of === '' && !isInForm) return null;
  return (
    <p class={isInForm ? 'problem' : 'remark bad'} role="alert">
      <span>
        <Explanation of={of} />
      </span>
    </p>
  );
}
