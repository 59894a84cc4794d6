import { Explanation, Problem } from './problem.tsx';
import { showDialog } from './show-dialog.tsx';

let isShown = false;

/** Shows the error of an action whose page or dialog has been left. */
export function showLateFailure(error: unknown): void {
  void showDialog('An earlier action has failed', () => <Problem of={error} />, { outlivesPage: true });
}

/**
 * Warns that root proxies have not confirmed a change. Calls are ignored while the dialog is open, so that a bulk
 * change shows only one dialog.
 */
export async function showUnconfirmedChange(warning: unknown): Promise<void> {
  if (isShown) return;
  isShown = true;
  await showDialog<void>(
    'Not confirmed everywhere',
    (done) => (
      <>
        <p role="alert">
          <Explanation of={warning} />
        </p>
        <footer class="choice">
          <button type="button" onClick={() => done()}>
            OK
          </button>
        </footer>
      </>
    ),
    { outlivesPage: true },
  );
  isShown = false;
}
