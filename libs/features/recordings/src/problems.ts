/** The problems that verification can find in a recording, and how they determine the overall verdict. */

export type ProblemCode =
  /** The sequence of segments has a gap, or there are no segments. */
  | 'missing'
  | 'altered'
  | 'reordered'
  /** The content is authentic, but its session or signer does not match the ID and the listing. */
  | 'substituted'
  /** The ID requires signatures, and the files have none. */
  | 'stripped'
  /** No certificate of a known root CA verifies the segments. */
  | 'unknown-signer'
  | 'distrusted';

export interface RecordingProblem {
  readonly code: ProblemCode;
  /**
   * Description of the problem. It may contain text from the recording, so escape it before printing it to a terminal.
   */
  readonly detail: string;
}

export type RecordingStatus = 'verified' | 'unsigned' | 'running' | 'incomplete' | 'unfinished' | 'damaged';

export interface RecordingVerdict {
  readonly status: RecordingStatus;
  /** One sentence for the user. */
  readonly summary: string;
  readonly problems: readonly RecordingProblem[];
}

/**
 * The state of the storage and the registry during verification, which can explain missing or unverifiable segments.
 */
export interface Circumstances {
  /** Whether a root proxy reports that it is still receiving the recording. */
  readonly isRunning: boolean;
  /** The root proxies and buckets that may hold parts and could not be read, each with the cause. */
  readonly unread: readonly string[];
  /** Error message, set if the retired and distrusted root CAs could not be fetched. */
  readonly trustProblem: string | undefined;
}

interface Findings {
  readonly problems: readonly RecordingProblem[];
  readonly isFinished: boolean;
  readonly signedBy: string | undefined;
}

export const UNSIGNED_VERDICT: RecordingVerdict = {
  status: 'unsigned',
  summary:
    'A root proxy of an earlier release made this recording without signatures, so changes to it cannot be detected.',
  problems: [],
};

export const LOST_VERDICT: RecordingVerdict = {
  status: 'damaged',
  summary:
    'This recording is lost: none of it can be read from its files. Restore them from a backup and restart the root proxy.',
  problems: [],
};

/**
 * Derives the verdict. Missing segments are not counted as damage if some storage was unreachable; altered segments
 * always are.
 */
export function judgeRecording(findings: Findings, circumstances: Circumstances): RecordingVerdict {
  const { problems, isFinished, signedBy = '' } = findings;
  const { isRunning, unread, trustProblem } = circumstances;
  const verdict = (status: RecordingStatus, summary: string): RecordingVerdict => ({ status, summary, problems });
  const isExplained = ({ code }: RecordingProblem): boolean =>
    (code === 'missing' && unread.length > 0) || (code === 'unknown-signer' && trustProblem !== undefined);
  const unexplained = problems.filter((problem) => !isExplained(problem));
  if (signedBy === '' && !isRunning && unread.length === 0 && problems.every(({ code }) => code === 'missing'))
    return { ...LOST_VERDICT, problems };
  if (unexplained.length > 0) return verdict('damaged', describeDamage(unexplained));
  if (unread.length > 0 && (problems.some(({ code }) => code === 'missing') || !(isFinished || isRunning)))
    return verdict(
      'incomplete',
      `Part of this recording is absent, and may be in storage that cannot be read now: ${unread.join('; ')}.`,
    );
  if (!isFinished && !isRunning && problems.length === 0)
    return verdict(
      'unfinished',
      'The end of this recording is lost, unless its agent can still deliver it. Either its file was cut off, or the recorder or a root proxy stopped.',
    );
  if (trustProblem !== undefined)
    return verdict('incomplete', `The retired and distrusted root CAs could not be checked: ${trustProblem}.`);
  if (!isFinished)
    return verdict(
      'running',
      `A root proxy reports that the session is still open. So far it is intact and signed by ${describeSigner(signedBy)}.`,
    );
  return verdict('verified', `This recording is complete and signed by ${describeSigner(signedBy)}.`);
}

function describeDamage(problems: readonly RecordingProblem[]): string {
  if (problems.every(({ code }) => code === 'missing'))
    return 'Part of this recording is missing. It was dropped, lost with a disk, or deleted by the retention limits.';
  if (problems.every(({ code }) => code === 'distrusted'))
    return 'This recording may be forged, because its root CA was declared compromised.';
  return 'This recording was tampered with or corrupted. Only segments with a valid signature are shown.';
}

/** Formats an identity for users, such as `agent a1 of site berlin`. */
export function describeSigner(identity: string): string {
  return identity.replace(/^leaf\/(.*)\/agent\/(.*)$/, 'agent $2 of site $1').replace(/^proxy\//, 'root proxy ');
}
