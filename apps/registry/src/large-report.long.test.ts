import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fetchAccessReport } from '@xylem/audit/access-report';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { buildSizedRecords } from '@xylem/testkit/sized-deployment';
import { AdminService, admin as wire } from '@xylem/wire/admin';
import { startSizedRegistry } from './testing/request-cost/sized-registry.ts';

test("a report on 3,000 users in one group and 600 rules fits the chart's memory", async (t) => {
  const size = { users: 3_000, groupsPerUser: 1, rules: 600, apps: 0, sites: 600 };
  const rules = Array.from(
    { length: size.rules },
    (_, index) => `  - { name: rule${index}, allow: [group:staff], sites: [site${index}], nodes: [web] }\n`,
  );
  const { registry, admin } = await startSizedRegistry(t, `rules:\n${rules.join('')}`, buildSizedRecords(size));
  const { rows } = await fetchAccessReport(
    (request) => admin.unary(AdminService.getAccessReport, request, WAIT_MS),
    wire.GetAccessReportRequest.fromPartial({ maxListed: 5 }),
  );
  assert.deepEqual(
    rows.map(({ users, userCount, targetCount }) => [users.length, userCount, targetCount]),
    rules.map(() => [5, size.users, 1]),
  );
  assert.deepEqual(registry.errors, []);
});
