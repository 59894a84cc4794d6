import { hostname, type, userInfo } from 'node:os';

/** Returns the details of this machine that the web UI shows when the user approves the login. */
export function describeThisDevice(): { readonly machine: string; readonly account: string; readonly system: string } {
  return { machine: hostname(), account: localAccountName(), system: type() };
}

function localAccountName(): string {
  try {
    return userInfo().username;
  } catch {
    // A container may run under a user ID that has no passwd entry.
    return `uid ${process.getuid?.() ?? 'unknown'}`;
  }
}
