import type { RunningStatement, StatementLog, StatementText } from '../../types.ts';

/** Keeps each statement as a line such as `SELECT $1 ["a"] -> done 1`. */
export class MemoryLog implements StatementLog {
  wantsParameters = true;
  needsDrain = false;
  readonly drain = Promise.withResolvers<Error | undefined>();
  readonly lines: string[] = [];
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

  start({ id }: StatementText, parameters?: readonly (string | null)[]): RunningStatement {
    const index = this.lines.push(`${this.#texts[id]}${parameters ? ` ${JSON.stringify(parameters)}` : ''}`) - 1;
    return {
      finish: ({ outcome, rows, error }) => {
        this.lines[index] += ` -> ${outcome} ${error?.code ?? rows ?? ''}`.trimEnd();
      },
    };
  }
}
