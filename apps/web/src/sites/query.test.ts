import assert from 'node:assert/strict';
import { test } from 'node:test';
import { udpPort } from '@xylem/base';
import { access } from '@xylem/wire/access';
import { buildSiteRows, filterSites, formatSiteQuery, listProtocols, parseSiteQuery, sortSites } from './query.ts';
import { buildSites, formatMachineName, isSiteOffline } from './sites.ts';

const racks = Array.from({ length: 206 }, (_, index) => ({ name: `rack-${index}`, ports: [22] }));
const SITES = buildSites(
  access.ListMachinesResponse.fromPartial({
    proxies: [{ name: 'p1' }, { name: 'p2' }, { name: 'p3', draining: true }],
    machines: [
      { leaf: 'site-10', agent: 'a1', claims: [0, 2], nodes: racks },
      { leaf: 'site-2', agent: 'old', offline: { absentMs: 5n }, nodes: [{ name: 'gone', ports: [22] }] },
      { leaf: 'site-2', agent: 'a1', claims: [0], openConnections: 3, nodes: [{ name: 'db', ports: [5_432] }] },
      { leaf: 'site-2', agent: 'spare', claims: [1], nodes: [{ name: 'dns', ports: [udpPort(53)] }] },
      { leaf: 'tokyo', agent: 'a1', offline: { absentMs: 1n, lastProxy: 'p1' }, nodes: [{ name: 'web', ports: [22] }] },
    ],
  }),
);

function rowsFor(search: string): readonly string[] {
  const query = parseSiteQuery(search);
  return buildSiteRows(filterSites(sortSites(SITES, query.sort), query), query).map(({ key }) => key);
}

test('counts the claims of all agents of a site, except at draining root proxies', () => {
  assert.deepEqual(
    SITES.map(({ name, held, proxies }) => `${name} ${held}/${proxies}`),
    ['site-2 2/2', 'site-10 1/2', 'tokyo 0/2'],
  );
  assert.deepEqual(listProtocols(SITES), ['dns', 'postgres', 'ssh', 'tcp', 'udp']);
});

test('keeps the nodes of an offline machine in an online site, and marks them', () => {
  assert.deepEqual(
    SITES[0].nodes.map(({ name, absence }) => [name, absence !== undefined]),
    [
      ['db', false],
      ['dns', false],
      ['gone', true],
    ],
  );
});

for (const [search, expected] of [
  ['fold=all&sort=name-desc', ['tokyo', 'site-10', 'site-2']],
  ['fold=all&sort=status', ['tokyo', 'site-2', 'site-10']],
  ['fold=all&sort=nodes', ['site-10', 'site-2', 'tokyo']],
  ['fold=all&sort=connections', ['site-2', 'site-10', 'tokyo']],
  ['fold=all&sort=constructor&status=maybe&open=tokyo', ['site-2', 'site-10', 'tokyo']],
  ['fold=all&open=site-2', ['site-2', 'db.site-2', 'dns.site-2', 'gone.site-2', 'site-10', 'tokyo']],
  ['fold=all&status=offline', ['site-2', 'tokyo']],
  ['status=online&closed=site-2,site-10', ['site-2', 'site-10']],
  ['protocol=udp', ['site-2', 'dns.site-2']],
  ['q=DB.site-2:5432', ['site-2', 'db.site-2']],
  ['q=spare+postgres', ['site-2', 'db.site-2']],
  ['q=postg', ['site-2', 'db.site-2']],
  ['q=stg', []],
  ['q=rack-205', ['site-10', 'rack-205.site-10']],
  ['q=db&protocol=ssh', []],
] as const) {
  test(`selects and orders the rows for ?${search}`, () => assert.deepEqual(rowsFor(search), expected));
}

test('shows eight of 206 nodes until the user asks for all', () => {
  assert.equal(rowsFor('q=rack').length, 1 + 8 + 1);
  assert.equal(rowsFor('q=rack&full=site-10').length, 1 + 206 + 1);
});

test('writes only the values that differ from the default to the URL', () => {
  assert.equal(formatSiteQuery(parseSiteQuery('?sort=')), '');
  assert.equal(formatSiteQuery(parseSiteQuery('?status=offline&q=a%26b')), '?q=a%26b&status=offline');
});

test('the label filter matches trusted labels only, and the search also finds self-reported ones', () => {
  const nodes = [
    { name: 'db', ports: [22] },
    { name: 'web', ports: [22], reportedLabels: { pairs: ['env=prod'] } },
  ];
  const labels = { labels: ['env=prod'], nodes: [{ node: 'db', labels: ['role=db'] }] };
  const machines = [
    { leaf: 'berlin', agent: 'a1', nodes, labels },
    { leaf: 'lima', agent: 'a1', nodes },
  ];
  const sites = buildSites(access.ListMachinesResponse.fromPartial({ machines }));
  const find = (search: string): readonly string[] =>
    filterSites(sites, parseSiteQuery(search)).flatMap((site) => site.nodes.map(({ name }) => `${name}.${site.name}`));
  assert.deepEqual(find('label=env=prod'), ['db.berlin', 'web.berlin']);
  assert.deepEqual(find('label=env=prod,role=db'), ['db.berlin']);
  assert.deepEqual(find('label=env=pro'), []);
  assert.deepEqual(find('q=env=prod'), ['db.berlin', 'web.berlin', 'web.lima']);
});

test('a site with one machine takes one row, and unfolds to the other nodes that the search finds', () => {
  const ssh = (name: string) => ({ name, ports: [22] });
  const machines = [
    { leaf: 'empty', agent: 'a1' },
    { leaf: 'stg-db', agent: 'stg-db', nodes: [ssh('stg-db')] },
    { leaf: 'stg-web', agent: 'host', nodes: [ssh('cache'), ssh('host')] },
  ];
  const sites = buildSites(access.ListMachinesResponse.fromPartial({ machines }));
  const keys = (search: string): string => {
    const query = parseSiteQuery(search);
    return buildSiteRows(filterSites(sites, query), query)
      .map(({ key }) => key)
      .join(' ');
  };
  assert.equal(keys(''), 'empty stg-db stg-web');
  assert.equal(keys('fold=none'), 'empty stg-db stg-web cache.stg-web');
  assert.equal(keys('q=cache'), 'stg-web cache.stg-web');
  assert.deepEqual(machines.map(formatMachineName), ['empty/a1', 'stg-db', 'stg-web/host']);
});

test('a site that lacks a tunnel sorts before one that needs only a single tunnel', () => {
  const proxies = ['p1', 'p2', 'p3'].map((name) => ({ name }));
  const machines = [
    { leaf: 'healthy', agent: 'a1', claims: [0], tunnelLimit: 1 },
    { leaf: 'lacking', agent: 'a1', claims: [0, 1] },
  ];
  const sites = buildSites(access.ListMachinesResponse.fromPartial({ proxies, machines }));
  assert.equal(sortSites(sites, 'status')[0]?.name, 'lacking');
});

test('a site is online for a user who sees only its spare machine', () => {
  const list = access.ListMachinesResponse.fromPartial({ proxies: [{}], machines: [{ leaf: 'lima', agent: 'spare' }] });
  const [site] = buildSites(list, false);
  assert.deepEqual([isSiteOffline(site), site.held, site.proxies], [false, 1, 1]);
});
