/** `xylem ssh` for a connection that it has planned before. */
import { describeCaller } from '@xylem/client/background/caller';
import { askBackground } from '@xylem/client/background/control';
import type { Shortcut } from '@xylem/client/feature';
import { openPlanCache } from './openssh/plan-cache.ts';
import { runPlan } from './openssh/plan.ts';
import type { SshPlan } from './openssh/plan.ts';
import type { SshSettings } from './openssh/program.ts';

export const runShortcut: Shortcut = async (flags, args, terminal) => {
  const cache = openPlanCache(flags, args);
  if (typeof cache !== 'object') return cache;
  const plan = cache.read();
  if (plan === undefined || !(await hasSameNode(plan, flags, cache.settings))) return undefined;
  return runPlan(plan, args, cache.settings, (text) => terminal.note(text));
};

/** If the plan has completed a name without a site, checks that the name still means that node and no other. */
async function hasSameNode({ options }: SshPlan, flags: readonly string[], settings: SshSettings): Promise<boolean> {
  const completed = options.find((option) => option.startsWith('HostName='))?.slice('HostName='.length);
  if (completed === undefined) return true;
  const [caller, name = '', port] = [describeCaller(flags), settings('hostname'), Number(settings('port'))];
  return caller !== undefined && (await askBackground({ kind: 'complete', ...caller, name, port })) === completed;
}
