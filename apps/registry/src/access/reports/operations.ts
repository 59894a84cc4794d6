import { operation } from '@xylem/operations/operation';
import type { Operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import type { AccessServices } from '../services.ts';
import { formatTarget, parseTargetOrApp, quoteShellWord, explain, formatExplanation, suggest } from '@xylem/base';
import { formatRoutes } from '@xylem/policy';
import { findMeantApp } from '../policy/listed-nodes.ts';

type Services = Pick<AccessServices, 'accessReports' | 'activePolicy' | 'store'>;

/**
 * Reports who can reach which nodes. The report reveals the policy and the users, so it needs the same permission as
 * reading them.
 */
export const GET_ACCESS_REPORT: Operation<Services> = operation(AdminService.getAccessReport, {
  route: 'GET /v1/access-report',
  caller: 'auditor',
  viaRootProxy: 'any-login',
  handle: async (request, { accessReports, activePolicy, store }) => {
    const [{ policy }, parsed] = [activePolicy.rules, parseTargetOrApp(request.target)];
    // An app's host name selects its upstream, because a rule for that port also leads to the app.
    const host = parsed.ok ? findMeantApp(store.mirror, policy, parsed.target) : undefined;
    const app = policy.apps?.get(host ?? '');
    const isOtherApp = (name = ''): boolean => name !== host && policy.apps?.has(name) === true;
    if (app === undefined) return accessReports.getPage(request);
    const { summary, ...page } = await accessReports.getPage({ ...request, target: formatTarget(app) });
    const routes = formatRoutes(app);
    const explanation = explain(
      `this report covers ${formatTarget(app)}, which is the app's upstream today${routes && `; each of its routes (${routes}) is reported under its own upstream`}`,
      'a row for that port does not show app rules that deny',
      suggest('check-access', `USER ${quoteShellWord(request.target)}`, 'to test one user,'),
    );
    const notice = { code: 'app-upstream', message: formatExplanation(explanation), explanation };
    return {
      ...page,
      rows: page.rows.filter((row) => !isOtherApp(row.app) && !isOtherApp(row.publishedAt.split('/')[0])),
      summary: summary && { ...summary, notices: [...summary.notices, notice] },
    };
  },
});
