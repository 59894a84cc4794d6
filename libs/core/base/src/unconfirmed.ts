import { findExplanation } from './remedy.ts';
import type { Explanation } from './remedy.ts';

let listener: ((warning: string, explanation: Explanation | undefined) => void) | undefined;

/** Registers the listener that warns the user when root proxies have not confirmed a change. */
export function onUnconfirmedChange(show: NonNullable<typeof listener>): void {
  listener = show;
}

/** Reports the `unconfirmed` warning of a registry's response, if any, to the listener. Returns the response. */
export function reportUnconfirmedChange<Response>(response: Response): Response {
  const change = (response as { readonly unconfirmed?: { readonly warning?: unknown } } | undefined)?.unconfirmed;
  if (typeof change?.warning === 'string') listener?.(change.warning, findExplanation(change));
  return response;
}
