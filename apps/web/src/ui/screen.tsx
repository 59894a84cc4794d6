import type { ComponentChildren } from 'preact';
import { useEffect } from 'preact/hooks';
import { findMenuItem } from '../menu.ts';
import { Views } from '../navigation.tsx';
import { path } from '../route.ts';

export { LoadingIndicator } from './loading.tsx';

interface ScreenProps {
  /** The screen's title. If the title equals the name of the current view, the heading shows the menu item's name. */
  readonly title: string;
  /** A one-line note shown next to the title. */
  readonly note?: ComponentChildren;
  /** Toolbar controls, such as a search box and buttons. */
  readonly tools?: ComponentChildren;
  readonly children: ComponentChildren;
}

export function Screen({ title, note, tools, children }: ScreenProps) {
  useEffect(() => {
    document.title = `${title} · Xylem`;
  }, [title]);
  const item = findMenuItem(path.value);
  const isView = item?.views[path.value] === title;
  return (
    <main id="main" tabIndex={-1}>
      <header class="heading">
        <h1>{isView ? item.name : title}</h1>
        <p>{note}</p>
        <div class="tools">{tools}</div>
        {isView && <Views shown={title} />}
      </header>
      {children}
    </main>
  );
}

export function Empty({ title, children }: { readonly title: string; readonly children: ComponentChildren }) {
  return (
    <section class="empty">
      <h2>{title}</h2>
      {children}
    </section>
  );
}
