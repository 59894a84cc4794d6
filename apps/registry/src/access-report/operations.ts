import { operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import type { Operation } from '../api/services.ts';
import { formatTarget, parseTarget } from '@xylem/base';
import { findMeantApp } from '../policy/listed-nodes.ts';

/**
 * Reports who can reach which nodes. The report reveals the policy and the users, so it needs the same permission as
 * reading them.
 */
export const GET_ACCESS_REPORT: Operation = operation(AdminService.getAccessReport, {
  route: 'GET /v1/access-report',
  caller: 'auditor',
  viaRootProxy: 'any-login',
  handle: async (request, { accessReports, access, store }) => {
    const [{ policy }, parsed] = [access.activePolicy.rules, parseTarget(request.target, 'optional')];
    // An app's host name selects its upstream, because every way to that port also leads to the app.
    const app = parsed.ok ? policy.apps?.get(findMeantApp(store.mirror, policy, parsed.target) ?? '') : undefined;
    if (app === undefined) return accessReports.getPage(request);
    const { summary, ...page } = await accessReports.getPage({ ...request, target: formatTarget(app) });
    const message = `this report covers ${formatTarget(app)}, which is the app's upstream today, and every app there; a row for that port does not show app rules that deny; to test one user, run: xylem policy check USER ${request.target}`;
    return {
      ...page,
      summary: summary && { ...summary, notices: [...summary.notices, { code: 'app-upstream', message }] },
    };
  },
});
