import { invalidError } from '@xylem/operations/errors';
import { SHARE_SITE_PREFIX, isShareSite } from '@xylem/policy';

/** Throws a RegistryRequestError if the name is reserved for the sites of shares. */
export function assertNotShareSite(leaf: string): void {
  if (!isShareSite(leaf)) return;
  throw invalidError(
    `site names that consist of ${SHARE_SITE_PREFIX} and 32 hex digits are reserved for shares`,
    'choose another name',
  );
}
