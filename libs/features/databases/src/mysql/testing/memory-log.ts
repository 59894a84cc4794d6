import type { RunningStatement, StatementLog, StatementText } from '../../types.ts';

type Entry = { text: string; parameters?: readonly (string | null)[] } & Partial<
  Parameters<RunningStatement['finish']>[0]
>;

/** Keeps statements in memory, unmasked. */
export class MemoryLog implements StatementLog {
  wantsParameters = true;
  needsDrain = false;
  readonly entries: Entry[] = [];
  readonly drain = Promise.withResolvers<Error | undefined>();
  readonly #texts: string[] = [];

  drained(): Promise<Error | undefined> {
    return this.drain.promise;
  }

  openText(): ReturnType<StatementLog['openText']> {
    const pieces: Buffer[] = [];
    return {
      write: (piece) => void pieces.push(Buffer.from(piece)),
      end: () => ({ id: this.#texts.push(Buffer.concat(pieces).toString()) - 1 }),
    };
  }

  start({ id }: StatementText, parameters: readonly (string | null)[] = []): RunningStatement {
    const entry: Entry = { text: this.#texts[id] ?? '', ...(parameters.length > 0 && { parameters }) };
    this.entries.push(entry);
    return { finish: (result) => void Object.assign(entry, result) };
  }
}
