/** Reads the recordings on the root proxy's disk, by the format in the manual and without the product's reader. */
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '@xylem/testkit/eventually';
import { Decrypter, generateIdentity, identityToRecipient } from 'age-encryption';
import * as z from 'zod';
import type { RecordingKind } from '../oracle/steps.ts';
import type { SshChannel } from '../oracle/world.ts';

const fileHeader = z.object({
  xylem: z.object({ user: z.string(), login: z.string(), address: z.string(), partOf: z.string().optional() }),
});
const eventLine = z.tuple([z.number(), z.string(), z.string()]);
/** The text with which `Transcript.echoes` probes a connection. */
const PROBE = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g;
/** A database session binds the first of these, and then sends a statement with the second. */
export const PARAMETER_MARK = 'parameter-of-the-model';
export const STATEMENT_MARK = 'statement_of_the_model';
/** What follows the user's name in the login of a database session, up to the database. */
const ACCOUNT_SUFFIX = /_\w+(?=\/)/;

type Part = z.output<typeof fileHeader>['xylem'] & { readonly id: string; readonly file: string };

/** An SSH channel or a database session that was admitted. */
export interface OpenedSession {
  readonly user: { readonly name: string; readonly id: number };
  readonly login: string | undefined;
  readonly address: string;
  readonly channel: SshChannel | 'statements';
  /** The name under which the run keeps it open. */
  readonly name: string | undefined;
}

interface Contents {
  readonly output: string;
  readonly activities: string;
  readonly hasPlainEvents: boolean;
  readonly hasParameters: boolean;
}

interface RecordedTerminal {
  readonly id: string;
  readonly isEncrypted: boolean;
  echoes: number;
}

/** Returns the text that each shell is sent, by which a search finds the recordings of one user. */
export function recordingMark(userId: number): string {
  return `shell-of-user-${userId}-\n`;
}

function showsSession({ output, activities }: Contents, { channel, user }: OpenedSession): boolean {
  return {
    terminal: output.includes(recordingMark(user.id).trim()),
    command: activities.includes('"hasTerminal":false'),
    files: activities.includes('(subsystem sftp)'),
    forward: activities.includes('"kind":"forward"'),
    statements: output.includes(STATEMENT_MARK),
  }[channel];
}

/** Leaves out a last line that is still being written. */
function splitLines(text: string): readonly string[] {
  return text.split('\n').slice(0, -1);
}

export class Recordings {
  /** The age public key for `recordings.recipients`. */
  readonly recipient: string;
  readonly #directories: readonly string[];
  readonly #decrypter = new Decrypter();
  /** By path. */
  readonly #parts = new Map<string, Part>();
  #existing: ReadonlySet<string> = new Set();
  /** The recorded terminals that have been kept open, and the latest of each name. */
  readonly #terminals: RecordedTerminal[] = [];
  readonly #named = new Map<string, RecordedTerminal>();

  private constructor(directories: readonly string[], identity: string, recipient: string) {
    this.#directories = directories;
    this.#decrypter.addIdentity(identity);
    this.recipient = recipient;
  }

  static async create(directories: readonly string[]): Promise<Recordings> {
    const identity = await generateIdentity();
    return new Recordings(directories, identity, await identityToRecipient(identity));
  }

  /** Call it before each attempt. */
  noteExisting(): void {
    this.#existing = new Set(this.#listParts().map(({ id }) => id));
  }

  /** Returns the kind of recording that the session has left since `noteExisting`, or what is wrong with it. */
  async describeNew(session: OpenedSession): Promise<RecordingKind | `a recording ${string}`> {
    const { user, login, address, channel, name = '' } = session;
    this.#named.delete(name);
    const [part, ...others] = this.#listParts().filter(({ id }) => !this.#existing.has(id));
    if (part === undefined) return 'no recording';
    if (part.partOf === undefined) return 'a recording without signed segments';
    if (others.some(({ id }) => id !== part.id)) return 'a recording and another one';
    if (part.user !== user.name || part.login.replace(ACCOUNT_SUFFIX, '') !== login || part.address !== address)
      return `a recording of ${part.user} as ${part.login} on ${part.address}`;
    const contents = await this.#read(part.id);
    if (!showsSession(contents, session)) return `a recording without the channel: ${JSON.stringify(contents)}`;
    const terminal = { id: part.id, isEncrypted: !contents.hasPlainEvents, echoes: 0 };
    if ((channel === 'terminal' || channel === 'statements') && name !== '') {
      this.#terminals.push(terminal);
      this.#named.set(name, terminal);
    }
    const kind = terminal.isEncrypted ? 'an encrypted recording' : 'a plain recording';
    return contents.hasParameters ? `${kind} with parameters` : kind;
  }

  /** Notes that an open connection has echoed a probe, which its recording must have if it is a recorded terminal. */
  noteEcho(name: string): void {
    const terminal = this.#named.get(name);
    if (terminal !== undefined) terminal.echoes += 1;
  }

  /** Waits until the recordings have every probe that was echoed. Rejects at the deadline. */
  async confirmEchoes(): Promise<void> {
    for (const { id, echoes, isEncrypted } of this.#terminals) {
      const { hasPlainEvents } = await eventually(
        `recording ${id} to have ${echoes} echoes`,
        async () => {
          const contents = await this.#read(id);
          return new Set(contents.output.match(PROBE)).size >= echoes ? contents : undefined;
        },
        { retryErrors: true },
      );
      if (isEncrypted && hasPlainEvents) throw new Error(`recording ${id} began encrypted, and has plain output`);
    }
  }

  forgetEchoes(): void {
    this.#terminals.length = 0;
    this.#named.clear();
  }

  /** Returns the files in the order in which they were created. */
  #listParts(): readonly Part[] {
    const files = this.#directories
      .filter((directory) => existsSync(directory))
      .flatMap((directory) => readdirSync(directory).map((name) => join(directory, name)));
    for (const file of files.filter((each) => each.endsWith('.cast') && !this.#parts.has(each)).sort()) {
      const [first] = splitLines(readFileSync(file, 'utf8'));
      if (first === undefined) continue;
      const { xylem } = fileHeader.parse(JSON.parse(first));
      this.#parts.set(file, { ...xylem, id: xylem.partOf ?? file, file });
    }
    return [...this.#parts.values()];
  }

  async #read(id: string): Promise<Contents> {
    const parse = (lines: readonly string[]) => lines.map((line) => eventLine.parse(JSON.parse(line)));
    const stored = this.#listParts()
      .filter((part) => part.id === id)
      .flatMap(({ file }) => parse(splitLines(readFileSync(file, 'utf8')).slice(1)));
    const events: z.output<typeof eventLine>[] = [];
    for (const event of stored) {
      const [, code, data] = event;
      if (code !== 'x-age') events.push(event);
      else events.push(...parse(splitLines(await this.#decrypter.decrypt(Buffer.from(data, 'base64'), 'text'))));
    }
    const textOf = (wanted: string): string => events.map(([, code, data]) => (code === wanted ? data : '')).join('');
    const hasPlainEvents = stored.some(([, code]) => code === 'o' || code === 'x-activity');
    const hasParameters = events.some(([, , data]) => data.includes(PARAMETER_MARK));
    return { output: textOf('o'), activities: textOf('x-activity'), hasPlainEvents, hasParameters };
  }
}
