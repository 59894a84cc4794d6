import type { access } from '@xylem/wire/access';
import { AccessService } from '@xylem/wire/access';
import { call } from '../calls.ts';

/** The newest lines before an instant that have every word. Rejects with Refused. @param beforeMs 0: the newest of all. */
export function searchAudit(
  words: readonly string[],
  beforeMs: bigint,
  enough: number,
): Promise<access.SearchAuditResponse> {
  return call(AccessService.searchAudit, { words: [...words], beforeMs, enough });
}
