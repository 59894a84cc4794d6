/**
 * Returns the error message for a peer that still uses the 0.1 protocol. The message is printable ASCII and
 * shorter than 256 bytes, so that such peers display it in full.
 */
export function upgradeRequiredMessage(peer: 'agent' | 'root proxy' | 'service' | 'client'): string {
  const then = peer === 'client' ? 'run xylem login' : 'restart it; its identity is kept';
  return `this ${peer} uses the protocol of release 0.1, which is no longer supported; install the current xylem release on its machine and ${then}`;
}
