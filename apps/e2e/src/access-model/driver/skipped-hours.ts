/**
 * Preloaded into the site proxy. Each SIGURG advances `performance.now()` by an hour. libfaketime would also move the
 * wall clock, on which the site proxy must agree with the server when its uplink returns.
 */
const HOUR_MS = 3_600_000;
const realNow = performance.now.bind(performance);
let skippedMs = 0;

performance.now = (): number => realNow() + skippedMs;
process.on('SIGURG', () => void (skippedMs += HOUR_MS));
