/** Renders the charts with Helm: the documented values, wrong ones, and those of charts that had no schema. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { REPOSITORY } from '@xylem/harness';
import { findDownload } from '@xylem/testkit';
import { parse, parseAllDocuments } from 'yaml';

const HELM = join(await findDownload('conda:kubernetes-helm=4.2.0'), 'helm');
const COMMIT_WITHOUT_SCHEMA = '0cf67c0c';
const REQUIRED = { address: 'root.example:443', root: 'root.example:443', leaf: 'b', discovery: { enabled: true } };

/** Returns the objects of a release named x, by `kind/name`. */
function render(chart: string, values: object, repository = REPOSITORY) {
  const args = ['template', 'x', join(repository, 'deploy', 'charts', chart), '--values=-'];
  const output = execFileSync(HELM, args, { input: JSON.stringify({ ...REQUIRED, ...values }), stdio: 'pipe' });
  const objects = parseAllDocuments(String(output).replaceAll(/(xylem\/config:) .*/g, '$1 hash')).map((each) =>
    each.toJS(),
  );
  return Object.fromEntries(objects.map((object) => [`${object.kind}/${object.metadata.name}`, object]));
}

function renderNotes(chart: string, values: object) {
  const args = ['install', 'x', join(REPOSITORY, 'deploy', 'charts', chart), '--dry-run=client', '--values=-'];
  const input = JSON.stringify({ ...REQUIRED, ...values });
  return String(execFileSync(HELM, args, { input, env: { ...process.env, KUBECONFIG: '/dev/null' }, stdio: 'pipe' }));
}

function renderWarnings(chart: string, values: object) {
  return renderNotes(chart, values).match(/(?<=^WARNING: This chart ignores the top-level value ).*/gm) ?? [];
}

function renderExample(name: string) {
  const page = readFileSync(join(REPOSITORY, 'docs', 'operate', 'kubernetes.md'), 'utf8');
  return render('xylem', parse(page.split(`# ${name}\n`)[1].split('```')[0]));
}

for (const chart of ['xylem', 'xylem-agent']) {
  test(`${chart} renders earlier values as before, also with --reuse-values`, (t) => {
    const earlier = mkdtempSync(join(tmpdir(), 'xylem-charts-'));
    t.after(() => rmSync(earlier, { recursive: true }));
    execFileSync('sh', ['-c', `git archive ${COMMIT_WITHOUT_SCHEMA} deploy | tar -xC "$0"`, earlier], {
      cwd: REPOSITORY,
    });
    const update = (file: string): void =>
      cpSync(join(REPOSITORY, 'deploy', file), join(earlier, 'deploy', file), { recursive: true });
    update(`charts/${chart}/Chart.yaml`);
    update('observability/alerts');
    const files = [
      {},
      {
        global: { a: 1 },
        'x-anchor': [],
        replicas: '2',
        rootProxy: { replicas: '3', resources: null },
        image: { tag: 7 },
      },
      { tolerations: {}, nodeSelector: [], env: '', ingress: null, objectStorage: null, kubectl: null, idToken: null },
      { monitoring: 'yes', monitoringLabels: { a: true }, ingress: { enabled: 'true', annotations: { size: 0 } } },
      { objectStorage: { bucket: 'b', prefix: 2_026, secretName: 's' }, kubectl: { enabled: true, groups: [1] } },
      { service: { type: 'NodePort' }, idToken: { pin: 'sha256:0' }, etcd: { endpoints: ['e'], secretName: 'e' } },
    ];
    // Only the delay before a root proxy stops and the default image's name and pull policy are meant to differ.
    const changed = ['lifecycle', 'imagePullPolicy'];
    const renderUnchanged = (...args) =>
      JSON.parse(
        JSON.stringify(render(...args), (key, value) => (changed.includes(key) ? undefined : value)).replaceAll(
          '"xylem/xylem:',
          '"localhost/xylem:',
        ),
      );
    const expected = files.map((values) => renderUnchanged(chart, values, earlier));
    assert.deepEqual(
      files.map((values) => renderUnchanged(chart, values)),
      expected,
    );
    // --reuse-values combines the new templates with the earlier defaults.
    update(`charts/${chart}/templates`);
    update(`charts/${chart}/values.schema.json`);
    assert.deepEqual(renderUnchanged(chart, {}, earlier), expected[0]);
  });

  test(`${chart} gives a probe one handler, and a node selector only strings`, () => {
    const values = { livenessProbe: { tcpSocket: { port: 'ops' } }, nodeSelector: { gpu: true, rack: 7 } };
    const { spec } = Object.values(render(chart, values)).find(({ kind }) => kind === 'StatefulSet').spec.template;
    assert.deepEqual(spec.nodeSelector, { gpu: 'true', rack: '7' });
    assert.deepEqual(spec.containers[0].livenessProbe, {
      ...values.livenessProbe,
      timeoutSeconds: 5,
      failureThreshold: 6,
    });
  });

  test(`${chart} names a wrong value`, () => {
    for (const [values, message] of [
      [{ extraVolumes: { name: 'a' } }, /extraVolumes': got object, want array/],
      [{ extraVolumeMounts: [{ name: 'a' }] }, /missing property 'mountPath'/],
      [{ openshift: 'false' }, /openshift': got string/],
      [{ image: { pullPolicy: 'always' } }, /must be one of 'Always'/],
      [{ caBundle: { configMapName: 'a', secretName: 'b' } }, /both configMapName and secretName/],
    ] as const)
      assert.throws(() => render(chart, values), message);
  });

  test(`${chart} uses an existing service account, and can leave out RBAC`, () => {
    const serviceAccount = { create: false, name: 'own' };
    const values = { serviceAccount, registry: { serviceAccount }, fullnameOverride: 'other' };
    const objects = render(chart, values);
    assert.doesNotMatch(Object.keys(objects).join(), /ServiceAccount|[/:]x/);
    assert.equal(Object.values(objects).find(({ kind }) => kind === 'RoleBinding').subjects[0].name, 'own');
    assert.doesNotMatch(Object.keys(render(chart, { rbac: { create: false } })).join(), /Role/);
  });
}

test('the default image, and that of 0.8, are pulled only on request', () => {
  for (const chart of ['xylem', 'xylem-agent'])
    for (const [image, policy, note] of [
      [{}, 'Never', 'The default image'],
      [{ pullPolicy: null }, 'Never', 'The default image'],
      [{ pullPolicy: 'Never' }, 'Never'],
      [{ pullPolicy: 'IfNotPresent' }, 'IfNotPresent'],
      [{ repository: 'xylem/xylem' }, 'Never', 'The default image'],
      [{ repository: 'registry.example/xylem' }, 'IfNotPresent'],
      [{ repository: 'registry.example/xylem', pullPolicy: 'Always' }, 'Always'],
      [{ digest: `sha256:${'0'.repeat(64)}` }, 'IfNotPresent'],
    ]) {
      const output = renderNotes(chart, { image });
      assert.deepEqual(new Set(output.match(/(?<=imagePullPolicy: ).*/g)), new Set([policy]));
      assert.equal(/^.*The default image/m.exec(output)?.[0], note);
    }
});

test('the notes name the equivalent of a value that the chart ignores', () => {
  const values = {
    env: [{ name: 'A', value: 'b' }],
    imagePullSecrets: [{ name: 'a' }],
    resources: { limits: { cpu: 7 } },
  };
  const pullSecrets = 'imagePullSecrets. Set image.pullSecrets instead.';
  assert.deepEqual(renderWarnings('xylem', values), [
    'env. Set registry.env or rootProxy.env instead.',
    pullSecrets,
    'resources. Set registry.resources or rootProxy.resources instead.',
  ]);
  const others = { config: { a: 1 }, replicas: 7, storage: '7Gi', serviceAccount: { name: 'own' } };
  assert.deepEqual(render('xylem', { ...values, ...others }), render('xylem', {}));
  assert.deepEqual(renderWarnings('xylem-agent', values), [pullSecrets]);
  for (const chart of ['xylem', 'xylem-agent']) assert.deepEqual(renderWarnings(chart, {}), []);
});

test("a component's values extend the shared ones, and cannot change selectors", () => {
  const objects = render('xylem', {
    podLabels: { 'app.kubernetes.io/name': 'other' },
    nodeSelector: { disk: 'ssd', pool: 'all' },
    tolerations: [{ key: 'a' }],
    podSecurityContext: { fsGroup: null },
    rootProxy: { nodeSelector: { pool: 'edge' }, tolerations: [{ key: 'b' }], podSecurityContext: { runAsGroup: 0 } },
  });
  const { metadata, spec } = objects['StatefulSet/x-root'].spec.template;
  assert.equal(metadata.labels['app.kubernetes.io/name'], 'xylem');
  assert.deepEqual(spec.nodeSelector, { disk: 'ssd', pool: 'edge' });
  assert.deepEqual(spec.tolerations, [{ key: 'a' }, { key: 'b' }]);
  assert.deepEqual([spec.securityContext.runAsGroup, spec.securityContext.fsGroup], [0, undefined]);
  assert.equal(objects['StatefulSet/x-registry'].spec.template.spec.nodeSelector.pool, 'all');
});

test('the documented examples reach the right objects', () => {
  const [webhook, eks, gke] = ['webhook.yaml', 'eks.yaml', 'gke.yaml'].map(renderExample);
  assert.match(JSON.stringify(webhook['StatefulSet/x-registry']), /\/mnt\/webhook.*"slack"/);
  assert.doesNotMatch(JSON.stringify(webhook['StatefulSet/x-root']), /webhook/);
  for (const [set, account] of Object.entries({ 'x-registry': 'x', 'x-root': 'x-root' })) {
    assert.equal(eks[`StatefulSet/${set}`].spec.template.spec.serviceAccountName, account);
    assert.match(eks[`ServiceAccount/${account}`].metadata.annotations['eks.amazonaws.com/role-arn'], /role\/xylem/);
  }
  const backend = JSON.parse(gke['Service/x-http'].metadata.annotations['cloud.google.com/backend-config']);
  assert.equal(gke[`BackendConfig/${backend.default}`].spec.timeoutSec, 86_400);
});

test('an address needs a port, and the Ingress gets only its host name', () => {
  assert.throws(() => render('xylem', { address: '' }), /address is required/);
  assert.throws(() => render('xylem', { address: 'root.example' }), /"root.example" does not end with a port/);
  const objects = render('xylem', { address: 'https://root.example.:443', ingress: { enabled: true } });
  assert.equal(objects['Ingress/x'].spec.rules[0].host, 'root.example');
});

test('the delay before a root proxy stops does not shorten its grace period', () => {
  const { spec } = render('xylem', { terminationGracePeriodSeconds: 3 })['StatefulSet/x-root'].spec.template;
  assert.deepEqual([spec.containers[0].lifecycle.preStop.sleep.seconds, spec.terminationGracePeriodSeconds], [5, 8]);
});
