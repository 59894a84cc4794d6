import { reword } from './reword.ts';
import { showDialog } from './show-dialog.tsx';

let isShown = false;

/**
 * Warns that root proxies have not confirmed a change. Calls are ignored while the dialog is open, so that a bulk
 * change shows only one dialog.
 */
export async function showUnconfirmedChange(warning: string): Promise<void> {
  if (isShown) return;
  isShown = true;
  await showDialog<void>('Not confirmed everywhere', (done) => (
    <>
      <p role="alert">{reword(warning)}</p>
      <footer class="choice">
        <button type="button" onClick={() => done()}>
          OK
        </button>
      </footer>
    </>
  ));
  isShown = false;
}
