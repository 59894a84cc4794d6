import type { AgentConfig } from '@xylem/agent/config';
import { describeVolatileIdentity } from '@xylem/agent/persistence';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import type { Finding } from '@xylem/client/terminal/finding';
import { diskProblem } from '@xylem/platform';
import { readUnsaved } from '../../shared/host/site-unsaved.ts';
import { readFiles, confirmState, describeSwitch, describeLock } from '../../shared/host/site-state.ts';

/** Checks that the agent's directory is writable and persists, and describes the switch and the lock. */
export async function diagnoseSite(config: AgentConfig): Promise<readonly Finding[]> {
  const { dir } = config.identity;
  const findings: Finding[] = [];
  const [disk, volatile] = [diskProblem(dir), describeVolatileIdentity(config)];
  if (disk !== undefined) {
    const text = `the disk that holds ${dir} ${disk}, so the agent cannot save its certificates or the site's log; free space on that disk or repair it`;
    findings.push({ state: 'warn', what: 'directory', text: escapeUnprintable(text) });
  }
  if (volatile !== undefined) findings.push({ state: 'warn', what: 'directory', text: escapeUnprintable(volatile) });
  return [...findings, ...(await diagnoseRestrictions(config))];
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
