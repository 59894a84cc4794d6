import { listInterfaceAddresses } from '@xylem/net';

const CHECK_INTERVAL_MS = 2_000;
const MIN_SLEEP_MS = 5_000;

/**
 * Calls `changed` when open TCP connections have probably become useless: after the machine slept, or lost one of its
 * addresses. Returns a function that stops watching.
 */
export function watchNetworkChanges(changed: (cause: string) => void): () => void {
  let known = listAddresses() ?? [];
  let checkedAtMs = Date.now();
  const timer = setInterval(() => {
    const current = listAddresses() ?? known;
    // `onClockJump` would miss sleep on macOS, where the timers' clock keeps running.
    const lateMs = Date.now() - checkedAtMs - CHECK_INTERVAL_MS;
    checkedAtMs = Date.now();
    if (lateMs >= MIN_SLEEP_MS) changed('the machine was asleep');
    else if (known.some((address) => !current.includes(address))) changed('the network has changed');
    known = current;
  }, CHECK_INTERVAL_MS);
  return () => clearInterval(timer);
}

/** Lists this machine's addresses, except link-local ones, which change whenever a container starts or stops. */
function listAddresses(): readonly string[] | undefined {
  // If a sandbox hides the addresses, missed heartbeats reveal a dead lane instead.
  return listInterfaceAddresses()
    ?.filter(({ internal, address }) => !internal && !address.startsWith('fe80:'))
    .map(({ address }) => address);
}
