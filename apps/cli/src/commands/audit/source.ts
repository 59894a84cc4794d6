/**
 * The source of events for `xylem audit`: a root proxy, or the local audit files if this server's root proxy is down.
 */
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { MergedSearch, searchAudit } from '@xylem/audit';
import { describeSearchProgress } from '@xylem/audit/view';
import type { SessionSource } from '@xylem/audit/view';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { readServiceSetting, registryConfigFile } from '@xylem/client/admin/admin-route';
import type { AdminFlags } from '@xylem/client/admin/admin-route';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { createProgressLine } from '@xylem/client/terminal/progress';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { markPartial } from '@xylem/client/terminal/partial';
import { preferLocalAdmin } from '../../shared/admin/local-admin.ts';

/** Time allowed for one page. The root proxy waits up to 10 s for other services and the bucket. */
const PAGE_TIMEOUT_MS = 20_000;

export interface AuditSource extends SessionSource {
  /** The reasons why the results so far may be incomplete. Each has been printed. */
  readonly gaps: ReadonlySet<string>;
}

export function openAuditSource(flags: AdminFlags, terminal: Terminal): AuditSource {
  const { config, adminDir } = preferLocalAdmin(flags);
  const files = adminDir === undefined ? [] : listAuditFiles(adminDir);
  const gaps = new Set<string>();
  const showProgress = createProgressLine();
  const merged = new MergedSearch();
  const searchFiles = async (request: access.SearchAuditRequest): Promise<access.SearchAuditResponse> => {
    const searchFile = (file: string): Promise<access.SearchAuditResponse> =>
      searchAudit(file, file, request).catch((error: unknown) => {
        throw new CommandError(STATUS.failed, `cannot read ${file}: ${errorMessage(error)}`, { cause: error });
      });
    const sources = files.map((file) => [file, () => searchFile(file)] as const);
    return { ...(await merged.search(request, sources)), isComplete: false };
  };
  let readsFiles = false;
  const orFromFiles = async <Result>(remote: () => Promise<Result>, local: () => Promise<Result>): Promise<Result> => {
    try {
      if (!readsFiles) return await remote();
    } catch (error) {
      if (files.length === 0 || !(error instanceof CommandError) || error.status !== STATUS.unavailable) throw error;
      terminal.note(`xylem: ${error.message}\nxylem: searching only this machine's files: ${files.join(', ')}\n`);
      gaps.add(error.message);
      readsFiles = true;
    }
    return local();
  };
  return {
    gaps,
    async search(request) {
      const page = await orFromFiles(
        () => withRootProxy(config, (root) => root.unary(AccessService.searchAudit, request, PAGE_TIMEOUT_MS)),
        () => searchFiles(request),
      );
      if (page.sinceMs > 0n) showProgress(describeSearchProgress(page.sinceMs));
      return page;
    },
    listOpen: () =>
      orFromFiles(
        () => withRootProxy(config, (root) => root.unary(AccessService.listConnections, {}, PAGE_TIMEOUT_MS)),
        () => Promise.resolve({ connections: [], leftOut: 0 }),
      ),
    onProblem(problem) {
      if (!gaps.has(problem)) terminal.note(`xylem: events may be missing: ${escapeUnprintable(problem)}\n`);
      gaps.add(problem);
    },
  };
}

/**
 * Returns the note that ends a search. A search that missed part of the log fails, so that it never looks like proof
 * that nothing happened.
 *
 * @param noMatches The note for a complete search without rows.
 */
export function concludeSearch(rows: number, gaps: ReadonlySet<string>, noMatches: string): string {
  if (gaps.size === 0) return rows === 0 ? noMatches : '';
  const result = rows === 0 ? 'nothing matched in the part that was searched' : 'more may match';
  markPartial(`the search is incomplete for the reasons above; ${result}`);
  return '';
}

function listAuditFiles(adminDir: string): readonly string[] {
  const configurations = [join(adminDir, '..', 'root-proxy.yaml'), registryConfigFile(adminDir)];
  const configured = configurations.flatMap((file) => readServiceSetting(file, ['audit', 'file']) ?? []);
  const dataDir = join(adminDir, '..');
  const defaults = globSync('registry-*.audit', { cwd: dataDir }).map((name) => join(dataDir, name));
  return [...new Set([...configured, ...defaults])];
}
