import type { AgentConfig } from '@xylem/agent/config';
import { describeVolatileIdentity } from '@xylem/agent/persistence';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import type { Finding } from '@xylem/client/terminal/finding';
import { readUnsaved } from '../../shared/host/site-unsaved.ts';
import { readFiles, confirmState, describeSwitch, describeLock } from '../../shared/host/site-state.ts';

/** Checks that the agent's directory persists, and describes the switch and the lock. */
export async function diagnoseSite(config: AgentConfig): Promise<readonly Finding[]> {
  const [warning, findings] = [describeVolatileIdentity(config), await diagnoseRestrictions(config)];
  return warning === undefined
    ? findings
    : [{ state: 'warn', what: 'directory', text: escapeUnprintable(warning) }, ...findings];
}

/** Returns no finding for a site that is neither closed nor locked. */
async function diagnoseRestrictions(config: AgentConfig): Promise<readonly Finding[]> {
  const files = readFiles(config);
  const isPlain = files.lock === undefined && describeSwitch(files) === 'open' && files.problems.length === 0;
  if (isPlain && !(await readUnsaved(config)).isClosed) return [];
  const state = await confirmState(config).catch((error: unknown) => ({ ...files, problems: [errorMessage(error)] }));
  const finding = (level: Finding['state'], text: string): Finding => ({
    state: level,
    what: 'site',
    text: escapeUnprintable(text),
  });
  return [
    finding('ok', `${describeSwitch(state)}; ${describeLock(state)}`),
    ...state.problems.map((problem) => finding('fail', problem)),
  ];
}
