import { signal, useSignal } from '@preact/signals';
import { useLayoutEffect } from 'preact/hooks';
import type * as screens from '../lazy-screens.ts';
import { Empty, LoadingIndicator } from './screen.tsx';

export type ScreenName = Extract<keyof typeof screens, `${string}Screen`>;

const loaded = signal<typeof screens | undefined>(undefined);

/** Loads the code of the screens when one of them is first opened. */
export function LazyScreen({ name }: { readonly name: ScreenName }) {
  const hasFailed = useSignal(false);
  useLayoutEffect(() => {
    import('../lazy-screens.ts').then((file) => (loaded.value = file)).catch(() => (hasFailed.value = true));
  }, [name]);
  const Loaded = loaded.value?.[name];
  if (Loaded !== undefined) return <Loaded />;
  return (
    <main id="main" tabIndex={-1}>
      {hasFailed.value ? (
        <Empty title="This screen could not be loaded">
          <p>Reload the page: the root proxy may have been updated.</p>
        </Empty>
      ) : (
        <LoadingIndicator what="the screen" />
      )}
    </main>
  );
}

/** Only the Files screen starts uploads, so their status loads with the screens. */
export function LazyUploadStatus() {
  const Loaded = loaded.value?.UploadStatus;
  return Loaded === undefined ? null : <Loaded />;
}
