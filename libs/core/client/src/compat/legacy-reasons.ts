/** Derives reason codes from the messages of earlier releases, which send none. Never change the texts here. */

/** Returns the reason of a registry's PERMISSION_DENIED status that has no `xylem-reason` trailer. */
export function legacyDenialReason(detail: string): 'revoked' | 'role' {
  return detail.endsWith('was revoked') ? 'revoked' : 'role';
}

/** Returns the reason of a root proxy's PERMISSION_DENIED status that has no `xylem-reason` trailer. */
export function legacyRootProxyReason(detail: string): 'revoked' | 'role' {
  return detail.startsWith('only administrators') ? 'role' : 'revoked';
}
