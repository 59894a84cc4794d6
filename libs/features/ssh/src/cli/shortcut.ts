/** `xylem ssh` for a connection that it has planned before. */
import type { Shortcut } from '@xylem/client/feature';
import { openPlanCache } from './openssh/plan-cache.ts';
import { runPlan } from './openssh/plan.ts';

export const runShortcut: Shortcut = async (flags, args, note) => {
  const cache = openPlanCache(flags, args);
  if (typeof cache !== 'object') return cache;
  const plan = cache.read();
  return plan && runPlan(plan, args, cache.settings, note);
};
