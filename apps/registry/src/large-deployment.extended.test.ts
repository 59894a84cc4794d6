/** Uses a registry with the Helm chart's memory at ten times the usual size. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { streamAccessReport } from '@xylem/audit/access-report';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { buildSizedPolicy, buildSizedRecords, scaleDeployment } from '@xylem/testkit/sized-deployment';
import { AdminService, ResourceService, admin as wire, fetchAllPages, resources } from '@xylem/wire/admin';
import { startSizedRegistry } from './testing/request-cost/sized-registry.ts';

test("ten times the usual deployment fits the chart's memory", async (t) => {
  const size = scaleDeployment(10);
  const { registry, admin } = await startSizedRegistry(t, buildSizedPolicy(size, 'user0'), buildSizedRecords(size));
  const diff = async (files) => {
    const request = resources.DiffResourcesRequest.fromPartial({ desired: { files } });
    return (await admin.unary(ResourceService.diffResources, request, 4 * WAIT_MS)).plan;
  };

  await t.test('the full report lists every user that the short one counts', async () => {
    const count = async (maxListed, measure) => {
      let total = 0;
      await streamAccessReport(
        (request) => admin.unary(AdminService.getAccessReport, request, WAIT_MS),
        wire.GetAccessReportRequest.fromPartial({ maxListed }),
        ({ rows }) => void (total = rows.reduce((sum, row) => sum + measure(row), total)),
      );
      return total;
    };
    const counted = await count(5, ({ userCount }) => userCount);
    assert.ok(counted > 500_000);
    assert.equal(await count(0, ({ users }) => users.length), counted);
  });

  await t.test('users in hundreds of groups come in small pages', async () => {
    const pages = await fetchAllPages((page) => admin.unary(AdminService.listUsers, { ...page, name: '' }, WAIT_MS));
    assert.equal(pages.flatMap(({ users }) => users).length, size.users);
    for (const page of pages) assert.ok(wire.ListUsersResponse.encode(page).finish().length < 2 ** 19);
  });

  await t.test('an export differs in nothing', async () => {
    const request = resources.ExportResourcesRequest.fromPartial({});
    const { problems, changes, access } = await diff(
      (await admin.unary(ResourceService.exportResources, request, 4 * WAIT_MS)).files,
    );
    assert.deepEqual([problems, access, [...new Set(changes.map(({ action }) => action))]], [[], [], ['adopt']]);
  });

  await t.test('more users than the memory holds are refused', async () => {
    const text = Array.from({ length: 49_000 }, (_, index) => `---\nkind: User\nname: new${index}\n`).join('');
    const { problems } = await diff([{ path: 'users.yaml', text }]);
    assert.match(problems[0].message, /would take \d+ MiB of the registry's memory.*more memory/);
  });
  assert.deepEqual(registry.errors, []);
});
