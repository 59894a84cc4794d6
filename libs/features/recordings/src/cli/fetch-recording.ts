/** Fetches one recording and reports its verification result, for `xylem recordings show`, `play` and `export`. */
import { escapeUnprintable } from '@xylem/base';
import type { Command } from 'commander';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { expandIdPrefix } from '@xylem/client/terminal/id-prefix';
import { connectionFlags } from '@xylem/client/options/common';
import { RECORDING_ID, timeOfId } from '../index.ts';
import type { OpenedRecording } from '../index.ts';
import { explainLoss, isDatabaseSession, listActivities, listStatements, periodOfFirstFile } from '../view.ts';
import type { RecordingStatus } from '../view.ts';
import { RecordingsClient } from './recordings-client.ts';
import { readKeys } from './keys.ts';
import type { KeyOptions } from './keys.ts';
import { formatStart } from './list.ts';

const EXIT_STATUS: Readonly<Record<RecordingStatus, number>> = {
  verified: STATUS.ok,
  unsigned: STATUS.ok,
  running: STATUS.temporary,
  incomplete: STATUS.temporary,
  unfinished: STATUS.protocol,
  damaged: STATUS.protocol,
};

/** Matches an abbreviated recording ID, which must include at least the full timestamp. */
const ID_PREFIX = /^\d{8}T\d{6}(?:-[a-z0-9]{0,7})?$/;

async function expandRecordingId(client: RecordingsClient, prefix: string): Promise<string> {
  const atMs = timeOfId(`${prefix}-`);
  const known: string[] = [];
  if (atMs > 0)
    for await (const { recordings } of client.pages({ sinceMs: atMs, untilMs: atMs + 60_000 }))
      known.push(...recordings.map(({ id }) => id));
  return expandIdPrefix(prefix, known, 'recording', 'xylem recordings ls');
}

export async function fetchRecording(text: string, options: KeyOptions, self: Command): Promise<OpenedRecording> {
  if (!RECORDING_ID.test(text) && !ID_PREFIX.test(text))
    throw new CommandError(
      STATUS.usage,
      `invalid recording ID ${escapeUnprintable(JSON.stringify(text))}; copy one from xylem recordings ls, or from the RECORDING column of xylem audit --sessions`,
    );
  const keys = await readKeys(options);
  return RecordingsClient.connect(connectionFlags(self), async (client) => {
    const id = ID_PREFIX.test(text) ? await expandRecordingId(client, text) : text;
    let omission: string | undefined;
    for await (const page of client.pages({ id })) {
      omission ??= page.omission;
      // The root proxy is not trusted to have applied the filter.
      const listed = page.recordings.find((each) => each.id === id);
      if (listed !== undefined) return client.open(listed, page, keys);
      const causes = escapeUnprintable(page.silent.map(({ detail }) => detail).join('; '));
      if (causes !== '') throw new CommandError(STATUS.temporary, `recording ${id} was not found, but ${causes}`);
    }
    for await (const { recordings } of client.pages(periodOfFirstFile(id))) {
      const loss = explainLoss(recordings.flatMap(({ files }) => files));
      if (loss !== undefined) throw new CommandError(STATUS.noHost, `recording ${id} ${escapeUnprintable(loss)}`);
    }
    if (omission !== undefined)
      throw new CommandError(STATUS.noHost, `recording ${id} was not found, but ${escapeUnprintable(omission)}`);
    const causes =
      'it may have been deleted or lost with a disk, or it may belong to another user or be on a root proxy that is down';
    const unstarted =
      'A session whose login failed, or that ran no command, has no recording; see: xylem audit --session SESSION';
    throw new CommandError(STATUS.noHost, `recording ${id} was not found; ${causes}. ${unstarted}`);
  });
}

/** Returns the lines that state the verdict. */
export function formatVerdict({ verdict: { status, summary, problems } }: OpenedRecording): string {
  const lines = [`${status}: ${summary}`, ...problems.map(({ detail }) => `  - ${detail}`)];
  return `${lines.map(escapeUnprintable).join('\n')}\n`;
}

export function describeSession({ user, login, address, startedAtMs }: OpenedRecording): string {
  const session = user === '' ? 'unknown session' : `${user} as ${login} on ${address.replace(/:22$/, '')}`;
  return escapeUnprintable(`${session}, started ${formatStart(startedAtMs)}`);
}

export function recordingToJson({ events, startedAtMs, verdict, ...rest }: OpenedRecording): object {
  return {
    ...rest,
    startedAt: formatStart(startedAtMs),
    ...verdict,
    activities: listActivities(events),
    ...(isDatabaseSession(events) && { statements: listStatements(events) }),
  };
}

/** Whether the recording is encrypted and the given keys decrypted none of its output or activities. */
export function isLocked({ encryptedSegments, events }: OpenedRecording): boolean {
  return encryptedSegments > 0 && !events.some(([, code]) => code === 'o' || code === 'x-activity');
}

/**
 * Throws a CommandError with the matching exit status if the recording is incomplete, damaged or not fully decrypted.
 */
export function assertWhole(recording: OpenedRecording, { identity }: KeyOptions): void {
  const status = EXIT_STATUS[recording.verdict.status];
  if (recording.encryptedSegments > 0) {
    const what = `${isLocked(recording) ? '' : 'part of '}recording ${recording.id} is encrypted`;
    const remedy =
      "a private key whose public key was in the policy's recordings.recipients at the time of the session";
    const problem =
      identity === undefined
        ? `${what}; add --identity FILE with ${remedy}`
        : `${what}, and no key in --identity decrypts it; give ${remedy}`;
    throw new CommandError(status === STATUS.protocol ? status : STATUS.denied, problem);
  }
  if (status !== STATUS.ok) throw new CommandError(status, '');
}
