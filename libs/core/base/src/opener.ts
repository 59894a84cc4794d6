/**
 * Reports whether an app's sign-in can pass through this address of the web UI. Such a page must not cut a pop-up window
 * off from its opener, to which the app's callback hands the code.
 *
 * @param target A path, with or without its query.
 */
export function keepsOpener(target: string): boolean {
  return /^\/(open\/|openid\/|signed-in(\?|$))/.test(target);
}
