import assert from 'node:assert/strict';
import { test } from 'node:test';
import { AGENT_CONFIG } from '../config.ts';
import { NodeList } from '../nodes/list.ts';

function parse(labels: unknown, own?: unknown) {
  const ports = [{ port: 22, address: '10.0.0.5' }];
  const nodes = [
    { name: 'db', ports, labels: own },
    { name: 'web', ports },
  ];
  return AGENT_CONFIG.schema.safeParse({
    identity: { dir: 'identity' },
    leaf: 'berlin',
    agent: 'a1',
    root: 'root.example.com:7200',
    labels,
    nodes,
  });
}

test("a node reports the agent's labels and its own", () => {
  const { data, error } = parse({ OS: 'Debian', rack: 'a' }, { rack: 'b' });
  const { offered } = new NodeList(data?.nodes ?? assert.fail(error), 'machine');
  assert.deepEqual(
    offered.map(({ reportedLabels }) => reportedLabels?.pairs),
    [
      ['os=debian', 'rack=b'],
      ['os=debian', 'rack=a'],
    ],
  );
});

test('labels that a root proxy would refuse are configuration errors', () => {
  const many = Object.fromEntries(Array.from({ length: 32 }, (_, index) => [`k${index}`, 'v']));
  assert.match(String(parse({ os: '{{ template }}' }).error?.message), /invalid label value/);
  assert.match(String(parse({ os: 'a,b=c' }).error?.message), /remove the comma/);
  assert.match(String(parse({ version: 1.1 }).error?.message), /put the value in quotes/);
  assert.match(String(parse(many, { one: 'more' }).error?.message), /node db has more than 32 labels/);
});
