/** Registers the dialogs that any API request may need to open. The dialogs are loaded on demand. */
import { onUnconfirmedChange } from '@xylem/base';
import { setSessionDialogs } from './session.ts';

setSessionDialogs(() => import('./lazy-screens.ts'));
onUnconfirmedChange(
  (warning, explanation) =>
    void import('./lazy-screens.ts').then((lazy) => lazy.showUnconfirmedChange(explanation ?? warning)),
);
