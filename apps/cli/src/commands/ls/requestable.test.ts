import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createAccessEndFormatter, formatRequestableTable } from './requestable.ts';
import { formatNetworkTable } from './networks.ts';

test('the end of access names the ports only if the node has others', () => {
  const expiring = [
    { leaf: 'berlin', node: 'web', ports: [22], untilMs: BigInt(Date.parse('2030-01-31T10:00:00.5Z')) },
  ];
  const requestable = { nodes: [], omitted: 0, approved: [], expiring };
  const format = createAccessEndFormatter({ leaves: [], absent: [], rootProxies: [], requestable });
  assert.equal(format({ leaf: 'berlin', name: 'web', ports: [22] }), '2030-01-31T10:00:00Z');
  assert.equal(format({ leaf: 'berlin', name: 'web', ports: [22, 80] }), '2030-01-31T10:00:00Z (22)');
  assert.equal(
    format({ leaf: 'berlin', name: 'web', ports: [22] }, Date.parse('2030-01-01T12:00Z')),
    '2030-01-01T12:00:00Z (site closes), 2030-01-31T10:00:00Z',
  );
  assert.equal(format({ leaf: 'paris', name: 'web', ports: [22] }), '');
});

test("the ends of an account, of the owner's opening and of a network are listed", () => {
  const end = { leaf: 'berlin', untilMs: BigInt(Date.parse('2030-01-31T10:00:00Z')) };
  const requestable = {
    expiringPrivileges: [{ ...end, node: 'web', privilege: 'root' }],
    expiringNetworks: [{ ...end, pattern: '*.lan' }],
  };
  const entries = ['*.lan', '*.corp'].map((pattern) => ({ pattern, ports: ['22'] }));
  const response = { leaves: [{ leaf: 'berlin', networks: { entries } }], requestable };
  assert.equal(
    createAccessEndFormatter(response)({ leaf: 'berlin', name: 'web', ports: [22] }, Date.parse('2030-01-31T12:00Z')),
    '2030-01-31T10:00:00Z (as root), 2030-01-31T12:00:00Z (site closes)',
  );
  assert.match(formatNetworkTable(response), /ACCESS ENDS\n\*\.lan .* 2030-01-31T10:00:00Z\n\*\.corp .*berlin\n$/);
});

test('requestable apps are listed, unless labels are selected', () => {
  const apps = ['a.test', 'b.test'].map((host) => ({ host, rule: 'ask', maxDurationMs: 3_600_000n }));
  assert.match(formatRequestableTable({ requestable: { apps } }, [], 1), /\na\.test +ask +1h\nand 1 more/);
  assert.equal(formatRequestableTable({ requestable: { apps } }, [{ key: 'env', values: ['prod'] }], 1), '');
});
