import { operation } from '@xylem/operations/operation';
import { AdminService } from '@xylem/wire/admin';
import type { Operation } from '../api/services.ts';

/** Who can reach what. It reveals the policy and the users, so it has their permissions. */
export const GET_ACCESS_REPORT: Operation = operation(AdminService.getAccessReport, {
  route: 'GET /v1/access-report',
  caller: 'auditor',
  viaRootProxy: 'any-login',
  handle: (request, { accessReports }) => accessReports.getPage(request),
});
