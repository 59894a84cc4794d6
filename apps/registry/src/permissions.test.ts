/** Calls every operation of a running registry as every kind of caller, and compares the results with permissions.txt. */
import assert from 'node:assert/strict';
import { globSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { errorMessage } from '@xylem/base';
import { reflection } from '@xylem/wire/reflection';
import { openPermissionBench } from './testing/permissions/callers.ts';
import type { PermissionBench } from './testing/permissions/callers.ts';
import { GRPC_METHODS, grpcRows } from './testing/permissions/grpc-operations.ts';
import { formatRoute, JSON_REQUESTS, jsonRows } from './testing/permissions/json-operations.ts';
import { callOnce } from './testing/permissions/wire.ts';

const OPERATION_WIDTH = 64;
const ROUTE_WIDTH = 9;
const ROUTE = /(?<=['"`])\/(?:(?:v1|api|rpc|\.well-known)\/[\w./-]+|metrics|healthz|readyz)(?=['"`])/g;

function readLines(path: string): readonly string[] {
  return readFileSync(new URL(path, import.meta.url), 'utf8').split('\n');
}

async function listServices({ local }: PermissionBench): Promise<readonly string[]> {
  const request = { host: '', messageRequest: { $case: 'listServices', value: '' } } as const;
  const { messageResponse } = await callOnce(local, reflection.ServerReflectionService.serverReflectionInfo, request);
  assert.equal(messageResponse?.$case, 'listServicesResponse');
  return messageResponse.value.service.map(({ name }) => name);
}

/** Tries each path that occurs in the product's source, and returns those that the registry serves. */
async function listRoutes({ wire }: PermissionBench): Promise<readonly string[]> {
  const paths = globSync('../../../{apps/registry,libs/*/*}/src/**/*.ts', { cwd: import.meta.dirname })
    .filter((file) => !/\.test\.ts$|\/(?:gen|testing)\//.test(file))
    .flatMap((file) => readLines(file).join('\n').match(ROUTE) ?? []);
  const served: string[] = [];
  for (const path of new Set(paths.toSorted()))
    for (const body of [undefined, {}]) {
      const { status, body: answer } = await wire.json(path, body);
      // A route that asks for a client certificate is that of a gRPC method, which has its own rows.
      if (answer['code'] === 'unauthenticated') continue;
      if (status !== 404 && status !== 405) served.push(formatRoute(body ? { path, body: () => body } : { path }));
    }
  return served;
}

async function measureTable(bench: PermissionBench): Promise<readonly string[]> {
  const { callers } = bench;
  const format = (operation: string, route: string, cells: readonly string[]): string => {
    const padded = cells.map((cell, index) => cell.padEnd((callers[index]?.name.length ?? 0) + 1));
    return `${operation.padEnd(OPERATION_WIDTH)}${route.padEnd(ROUTE_WIDTH)}${padded.join(' ')}`.trimEnd();
  };
  const names = callers.map(({ name }) => name);
  const lines = [format('operation', 'route', names)];
  for (const { operation, route, attempt } of [...grpcRows(bench), ...jsonRows(bench)]) {
    const cells: string[] = [];
    for (const caller of callers)
      cells.push(
        await attempt(caller).then(
          (isAllowed) => (isAllowed ? 'yes' : '-'),
          (error) => `<${errorMessage(error)}>`,
        ),
      );
    lines.push(format(operation, route, cells));
  }
  return lines;
}

// The rows for AddAddress cover attack A248, in which a root proxy uses an administrator's login.
test('A248: the registry allows each caller exactly what permissions.txt records', async (t) => {
  const bench = await openPermissionBench(t);
  const services = new Set(GRPC_METHODS.map(({ path }) => path.split('/')[1]));
  const routes = new Set(JSON_REQUESTS.map(formatRoute));
  assert.deepEqual(
    new Set(await listServices(bench)),
    services,
    'list the service in testing/permissions/grpc-operations.ts',
  );
  const served = await listRoutes(bench);
  assert.ok(served.includes('POST /v1/login'), 'the routes were found');
  const missing = served.filter((route) => !routes.has(route));
  assert.deepEqual(missing, [], 'add a request to testing/permissions/json-operations.ts');

  const recorded = readLines('permissions.txt').filter((line) => line !== '' && !line.startsWith('#'));
  const measured = await measureTable(bench);
  const differences = [
    ...recorded.filter((line) => !measured.includes(line)).map((line) => `recorded: ${line}`),
    ...measured.filter((line) => !recorded.includes(line)).map((line) => `measured: ${line}`),
  ];
  assert.ok(
    differences.length === 0,
    `permissions.txt differs:\n${' '.repeat(10)}${measured[0]}\n${differences.join('\n')}`,
  );
});
