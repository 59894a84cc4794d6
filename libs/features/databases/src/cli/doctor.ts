/** The checks of `xylem doctor` for the databases of an agent on this machine. */
import { errorMessage, escapeUnprintable } from '@xylem/base';
import type { AgentConfig } from '@xylem/agent/config';
import type { Finding } from '@xylem/client/terminal/finding';
import type { DatabaseEntry } from '../agent/engine.ts';
import { checkDatabase, findCredential, readDatabaseStatus } from './host/check.ts';

type Verdict = Omit<Finding, 'what'>;

/** Returns at least one finding for each database, the worst first. */
export async function diagnoseDatabases(directory: string, config: AgentConfig): Promise<readonly Finding[]> {
  const findings = config.databases.map(async (entry) => {
    const found: Finding[] = [];
    for await (const { state, text } of diagnose(directory, config, entry))
      found.push({ state, what: `database ${entry.name}.${config.leaf}`, text: escapeUnprintable(text) });
    return found;
  });
  return (await Promise.all(findings)).flat();
}

async function* diagnose(directory: string, config: AgentConfig, entry: DatabaseEntry): AsyncGenerator<Verdict> {
  try {
    const status = await readDatabaseStatus(config, entry.name);
    if (status?.unconfirmed !== undefined) yield { state: 'fail', text: status.unconfirmed };
    const { password, obstacle } = findCredential(directory, entry);
    if (obstacle !== undefined) {
      yield { state: 'warn', text: `not checked, because ${obstacle}; the agent logs failures as database.failed` };
      return;
    }
    const { version, problems } = await checkDatabase({ entry, leaf: config.leaf, password }, [], status);
    for (const { text, sql, isFatal } of problems.toSorted((a, b) => Number(b.isFatal) - Number(a.isFatal)))
      yield {
        state: isFatal ? 'fail' : 'warn',
        text: sql === undefined ? text : `${text}; run: ${sql.replaceAll('\n', ' ')}`,
      };
    const trial = entry.fixedAccount ? '' : ' and of a trial account';
    if (!problems.some(({ isFatal }) => isFatal))
      yield { state: 'ok', text: `${version} accepts the login of ${entry.user}${trial}` };
  } catch (error) {
    yield { state: 'fail', text: errorMessage(error) };
  }
}
