/** Returns `ControlPlane.reason` for a root proxy that leaves it empty. */
export function legacyControlPlaneReason(detail: string): 'store-unavailable' | 'unreachable' {
  return detail.includes('store-unavailable') ? 'store-unavailable' : 'unreachable';
}
