import { AUTHORITY_PREFIX } from '@xylem/pki';

/** One record for each registry, by its ID. Backups leave them out, because a restored copy has registries of its own. */
export const REGISTRIES_PREFIX = `${AUTHORITY_PREFIX}registries/`;
