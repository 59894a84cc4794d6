/** Connects the session to the dialogs that ask for a second factor, which are loaded on demand. */
import { setFactorDialogs } from './session.ts';

setFactorDialogs(() => import('./lazy-screens.ts'));
