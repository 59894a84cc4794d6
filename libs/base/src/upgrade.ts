/** The message for a peer that speaks the protocol of format 1. Printable ASCII under 256 bytes, so old peers display all of it. */
export function upgradeRequiredMessage(peer: 'agent' | 'root proxy' | 'service' | 'client'): string {
  const then = peer === 'client' ? 'run xylem login' : 'restart it; its identity is kept';
  return `this ${peer} uses the protocol of format 1, which is no longer supported; install the current xylem release on its machine and ${then}`;
}
