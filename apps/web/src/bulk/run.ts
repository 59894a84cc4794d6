/** What an action did to one site. `detail` is the error of a failure, or a note about a success. */
export interface BulkResult {
  readonly name: string;
  readonly outcome: 'done' | 'failed' | 'not-tried';
  readonly detail: unknown;
}

export interface BulkOptions {
  /** Acts on one site, and resolves with a note or an empty string. */
  readonly act: (name: string) => Promise<string>;
  /** Whether an error would repeat for every site, such as a lost connection. */
  readonly isFatal: (error: unknown) => boolean;
  readonly onResult: (result: BulkResult) => void;
  /** Requests in flight still finish after an abort, so that their outcome is known. */
  readonly signal: AbortSignal;
}

/** Stays below the browser's limit of six connections per host, so that other requests are not blocked. */
const CONCURRENT_REQUESTS = 4;

/** Acts on each name, and reports exactly one result for each. Never rejects. */
export async function runBulkAction(names: readonly string[], options: BulkOptions): Promise<void> {
  const { act, isFatal, onResult, signal } = options;
  const queue = names.values();
  let isHalted = false;
  const attempt = async (name: string): Promise<BulkResult> => {
    if (isHalted || signal.aborted) return { name, outcome: 'not-tried', detail: '' };
    try {
      return { name, outcome: 'done', detail: await act(name) };
    } catch (error) {
      isHalted ||= isFatal(error);
      return { name, outcome: 'failed', detail: error };
    }
  };
  const work = async (): Promise<void> => {
    for (const name of queue) onResult(await attempt(name));
  };
  await Promise.all(Array.from({ length: CONCURRENT_REQUESTS }, work));
}
