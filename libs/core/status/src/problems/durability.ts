/** Checks that a deployment survives the loss of a server. */
import { parseAuditLine } from '@xylem/audit/view';
import type { access } from '@xylem/wire/access';
import { formatApproximateDuration, formatSize } from '../format.ts';
import { found, passed } from './finding.ts';
import type { Finding } from './finding.ts';
import type { Sources } from './sources.ts';

type SearchAudit = NonNullable<Sources['searchAudit']>;

/** Two days, which tolerates one missed daily backup. */
const MAX_BACKUP_AGE_MS = 48 * 3_600_000;
const MAX_SEARCH_PAGES = 100;
const BACKUPS_PER_PAGE = 20;

export async function checkDurability(
  { proxies }: access.GetStatusResponse,
  search: SearchAudit,
): Promise<readonly Finding[]> {
  const answered = proxies.filter((each) => each.answered);
  return [...answered.map(checkRetention), await checkBackup(search), checkRedundancy(answered.length)];
}

function checkRetention({ proxy, retention, problems }: access.ProxyStatus): Finding {
  const what = `retention at ${proxy?.id}`;
  if (retention === undefined)
    return found('unchecked', {
      what,
      cause: 'this root proxy does not report its retention settings',
      remedy: 'run the check as an administrator',
    });
  if (!retention.hasAuditFile)
    return found('evidence-at-risk', {
      what,
      cause: 'it writes no audit log',
      remedy: 'remove audit.enabled from root-proxy.yaml',
    });
  if (!retention.hasBucket) {
    const bytes = Number(retention.recordingsMaxBytes);
    const limit = bytes === 0 ? '' : `, and recordings beyond ${formatSize(bytes)} are deleted`;
    return found('evidence-at-risk', {
      what,
      cause: `its audit log and recordings are only on its disk${limit}`,
    });
  }
  const problem = problems.find(({ component }) => ['audit', 'recordings', 'storage'].includes(component));
  if (problem !== undefined) return found('evidence-at-risk', { what, cause: problem.detail, remedy: '' });
  return passed(what, 'its audit log and recordings are copied to a bucket');
}

/**
 * Looks for a recent backup in the audit log, which records scheduled and manual backups from every registry. An
 * encrypted backup in a data directory counts, because it is encrypted in order to be copied elsewhere.
 */
async function checkBackup(search: SearchAudit): Promise<Finding> {
  const what = 'backup';
  const afterMs = BigInt(Date.now() - MAX_BACKUP_AGE_MS);
  const query = { words: ['backup.created'], user: '', enough: BACKUPS_PER_PAGE, afterMs, beforeMs: 0n };
  const gaps = new Set<string>();
  let hasLocal = false;
  for (let page = 0; page < MAX_SEARCH_PAGES; page += 1) {
    const { lines, sinceMs, silent } = await search(query);
    const taken = lines.map(parseAuditLine).filter((line) => line.kind === 'backup.created' && line.outcome === 'done');
    hasLocal ||= taken.length > 0;
    const latest = taken.find(({ details }) => details['inDataDir'] !== true || details['encrypted'] === true);
    if (latest !== undefined) {
      const age = formatApproximateDuration(Math.max(0, Date.now() - Date.parse(latest.time)));
      const place = latest.details['inDataDir'] === true ? '; it does not survive the disk unless you copy it' : '';
      return passed(what, `the latest was taken ${age} ago${place}`);
    }
    for (const gap of silent) gaps.add(gap);
    if (sinceMs <= afterMs) break;
    query.beforeMs = sinceMs;
    if (page === MAX_SEARCH_PAGES - 1) gaps.add('the search did not reach the start of that period');
  }
  const cause = hasLocal
    ? 'the backups of the last 48 hours are all in the data directory, and do not survive the loss of its disk'
    : 'the audit log shows no backup in the last 48 hours';
  return found('backup-missing', { what, cause: [cause, ...gaps].join('; ') });
}

function checkRedundancy(count: number): Finding {
  const what = 'root proxies';
  if (count > 1) return passed(what, `${count} are reachable`);
  return found('single-root-proxy', { what, cause: 'only one is reachable, so nobody can connect while it is down' });
}
