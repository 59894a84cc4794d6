import type { access } from '@xylem/wire/access';
import { AccessService } from '@xylem/wire/access';
import { call } from '../calls.ts';

/** Returns the newest audit lines that contain every word and precede `beforeMs` (0 for no limit). */
export function searchAudit(
  words: readonly string[],
  beforeMs: bigint,
  enough: number,
): Promise<access.SearchAuditResponse> {
  return call(AccessService.searchAudit, { words: [...words], beforeMs, enough });
}
