import { setTimeout as sleep } from 'node:timers/promises';
import { OperatingError } from '@xylem/service';
import { StoreDownError } from './registry-store.ts';
import { storeRemedy } from './store-remedy.ts';

const STORE_WAIT_MS = 60_000;
const STORE_RETRY_MS = 500;

/**
 * Runs an idempotent startup step, retrying while the store is unreachable. Rejects with an OperatingError after a minute.
 *
 * @param onAwaited Called once, on the first failure.
 */
export async function awaitStore<T>(step: () => Promise<T>, onAwaited: (detail: string) => void): Promise<T> {
  const deadline = performance.now() + STORE_WAIT_MS;
  for (let reported = false; ; reported = true) {
    try {
      return await step();
    } catch (error) {
      if (!(error instanceof StoreDownError)) throw error;
      if (performance.now() > deadline) {
        const remedy = storeRemedy(error.message);
        throw new OperatingError(
          `${error.message}; the registry cannot start without the CA key in the store; ${remedy}`,
        );
      }
      if (!reported) onAwaited(error.message);
    }
    await sleep(STORE_RETRY_MS);
  }
}
