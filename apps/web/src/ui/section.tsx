import type { ComponentChildren } from 'preact';
import './page.css';

interface SectionProps {
  readonly title: string;
  readonly description?: string;
  readonly tools?: ComponentChildren;
  readonly children: ComponentChildren;
}

export function Section({ title, description, tools, children }: SectionProps) {
  return (
    <section class="part">
      <header>
        <div>
          <h2>{title}</h2>
          {description !== undefined && <p class="dim">{description}</p>}
        </div>
        {tools}
      </header>
      {children}
    </section>
  );
}

/** The text shown in place of a section's list when the list is empty. */
export function Placeholder({ children }: { readonly children: ComponentChildren }) {
  return <p class="placeholder">{children}</p>;
}
