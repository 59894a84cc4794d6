/**
 * The oracle: the manual's rules for access, as functions of plain data. Nothing in this directory imports the product,
 * so that a fault of the product cannot be a fault of the oracle too.
 */
import { applyAction, expectAction } from './actions.ts';
import { expectCheck } from './checks.ts';
import { applyAttempt, expectAttempt, reviewConnections } from './connections.ts';
import { reviewUnixAccounts } from './leftovers.ts';
import { reviewShares } from './shares.ts';
import type { State } from './state.ts';
import type { Expectation, Fate, Step } from './steps.ts';

export function expectStep(state: State, step: Step): Expectation {
  if ('do' in step) return expectAction(state, step);
  if ('open' in step) return expectAttempt(state, step);
  return expectCheck(state, step);
}

/** Changes the state as the step does, and returns the fates of the open connections that the step could affect. */
export function applyStep(state: State, step: Step): ReadonlyMap<string, Fate> {
  // A root proxy that is killed may lose its last events.
  if ('check' in step ? step.check === 'sessions' : 'do' in step && step.do === 'restartProxy') state.sessions = [];
  if ('check' in step || expectStep(state, step).isAllowed !== true) return new Map();
  if ('open' in step) {
    applyAttempt(state, step);
    return new Map();
  }
  const before = structuredClone(state);
  applyAction(state, step);
  reviewUnixAccounts(state, step);
  reviewShares(state, step);
  return reviewConnections(before, state, step);
}
