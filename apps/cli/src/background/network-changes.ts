import { listInterfaceAddresses } from '@xylem/net';
import { onClockJump } from '@xylem/platform';

const CHECK_INTERVAL_MS = 2_000;

/**
 * Calls `changed` when open TCP connections have probably become useless: after the machine slept, or lost one of its
 * addresses. Returns a function that stops watching.
 */
export function watchNetworkChanges(changed: (cause: string) => void): () => void {
  let known = listAddresses() ?? [];
  const timer = setInterval(() => {
    const current = listAddresses() ?? known;
    if (known.some((address) => !current.includes(address))) changed('the network has changed');
    known = current;
  }, CHECK_INTERVAL_MS);
  const stop = onClockJump((forwardMs) => forwardMs > 0 && changed('the machine was asleep'));
  return () => {
    clearInterval(timer);
    stop();
  };
}

/** Lists this machine's addresses, except link-local ones, which change whenever a container starts or stops. */
function listAddresses(): readonly string[] | undefined {
  // If a sandbox hides the addresses, missed heartbeats reveal a dead lane instead.
  return listInterfaceAddresses()
    ?.filter(({ internal, address }) => !internal && !address.startsWith('fe80:'))
    .map(({ address }) => address);
}
