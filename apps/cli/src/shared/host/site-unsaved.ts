/** When restrictions cannot be written to disk, sends them to the running agent, which keeps them in memory. */
import { deriveSiteAuthorization } from '@xylem/agent/owner/report';
import type { SiteReport } from '@xylem/agent/owner/report';
import { NOTHING_UNSAVED, deriveUpdateAuthorization } from '@xylem/agent/owner/unsaved';
import type { UnsavedRestrictions } from '@xylem/agent/owner/unsaved';
import { errorMessage } from '@xylem/base';
import { directFetch } from '@xylem/net';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { locateSiteReport } from './site-files.ts';
import type { AgentLocation } from './site-files.ts';

type Edit = (present: UnsavedRestrictions) => Partial<UnsavedRestrictions>;

const TIMEOUT_MS = 5_000;

/**
 * Returns the agent's in-memory restrictions, or none if it does not respond. `confirmState` reports that failure
 * later.
 */
export async function readUnsaved(agent: AgentLocation): Promise<UnsavedRestrictions> {
  return (await readReport(agent).catch(() => undefined))?.unsaved ?? NOTHING_UNSAVED;
}

/** Applies a change in the agent's memory, after saving it to disk failed with `cause`. */
export async function enforceUnsaved(agent: AgentLocation, cause: unknown, edit: Edit): Promise<void> {
  const remedy = 'to keep everyone out, stop the agent until the disk can be written, and then repeat this command';
  await update(agent, edit, `${errorMessage(cause)}\nthe change is not in effect; ${remedy}`);
}

/** Clears in-memory restrictions that have been superseded by the files on disk. */
export async function releaseUnsaved(agent: AgentLocation, edit: Edit): Promise<void> {
  await update(agent, edit, 'the change is stored, but earlier restrictions still apply; repeat this command');
}

async function update(agent: AgentLocation, edit: Edit, failure: string): Promise<void> {
  try {
    const { unsaved, challenge } = await readReport(agent);
    if (unsaved === undefined || challenge === undefined)
      throw new Error('it is too old, and reads restrictions only from files');
    await send(agent, (key) => deriveUpdateAuthorization(key, challenge), { ...unsaved, ...edit(unsaved) });
  } catch (cause) {
    const problem = `cannot update the agent at ${agent.ops.listen}: ${errorMessage(cause)}`;
    throw new CommandError(STATUS.failed, `${problem}\n${failure}`, { cause });
  }
}

async function readReport(agent: AgentLocation): Promise<SiteReport> {
  return JSON.parse(await send(agent, deriveSiteAuthorization)) as SiteReport;
}

async function send(
  agent: AgentLocation,
  authorize: (keyPem: string) => string,
  unsaved?: UnsavedRestrictions,
): Promise<string> {
  const { url, keyFile } = locateSiteReport(agent);
  const response = await directFetch(url, {
    headers: { authorization: authorize(readInputFile(keyFile)) },
    signal: AbortSignal.timeout(TIMEOUT_MS),
    ...(unsaved && { method: 'POST', body: JSON.stringify(unsaved) }),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`it answers with status ${response.status}`);
  return text;
}
