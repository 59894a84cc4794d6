/** The commands that the demo suggests. */
import { join, relative } from 'node:path';
import { styleText } from 'node:util';
import { DOMAIN, HTTP_PORT } from '@xylem/harness';
import type { Deployment } from '@xylem/harness';
import { formatColumns } from '@xylem/status';
import { findProgram, systemPath } from '@xylem/testkit/host-tools';

type Hint = readonly [command: string, description: string];

/** @param control The path of the script that starts a scenario. */
export function formatHints(deployment: Deployment, control: string, directory: string): readonly string[] {
  const shorten = (path: string): string => {
    const short = relative(directory, path);
    return short === '' || short.startsWith('..') ? path : short.includes('/') ? short : `./${short}`;
  };
  const format = (hints: readonly Hint[]): readonly string[] =>
    formatColumns(hints.map(([command, description]) => [`  ${command}`, `# ${description}`]));
  return [
    styleText('bold', `Watch discovery at work: run one of these in another terminal, in ${directory}`),
    ...format([
      [`${shorten(control)} rotate`, 'replace every root proxy, during a download and a shell'],
      [`${shorten(control)} kill`, 'kill a root proxy that carries them'],
      [`${shorten(control)} freeze`, 'freeze one instead'],
      ['npm run sim -- --seed 1', 'simulate faults; the last lines show a naive agent stuck'],
    ]),
    '',
    styleText('bold', 'Use the tunnels'),
    ...format(listUses(deployment, shorten)),
    '',
    styleText('bold', 'Call the gRPC API: list the nodes, watch the members, and fetch a page (data is in base64)'),
    ...listGrpcCalls(deployment, shorten).map((command) => `  ${command}`),
    '',
    styleText('bold', 'Watch the members and the claims in etcd'),
    `  ${formatEtcdWatch(deployment, shorten)}`,
  ];
}

/** An unpacked program is not in the user's PATH. */
function nameProgram(name: string): string | undefined {
  return findProgram(name, systemPath()) === undefined ? findProgram(name) : name;
}

function formatEtcdWatch({ etcd }: Deployment, shorten: (path: string) => string): string {
  if (etcd === undefined) return 'Start again with: npm start -- --etcd';
  const { ca, cert, key } = etcd.tls;
  const tls = `--cacert ${shorten(ca)} --cert ${shorten(cert)} --key ${shorten(key)}`;
  return `${nameProgram('etcdctl') ?? 'etcdctl'} --endpoints ${etcd.endpoint} ${tls} watch --prefix /xylem/v1/`;
}

function listUses(deployment: Deployment, shorten: (path: string) => string): readonly Hint[] {
  const [ssh, scp] = ['ssh', 'scp'].map(nameProgram);
  const xylem = shorten(deployment.xylem);
  const { sshConfig, sshKey, curlConfig, webUi } = deployment;
  return [
    [`curl -K ${shorten(curlConfig)} http://web.berlin/`, 'fetch a web page from behind the firewall'],
    ...(sshConfig === undefined || sshKey === undefined
      ? []
      : ([
          [`${ssh} -F ${shorten(sshConfig)} web.berlin`, 'open a shell behind the firewall'],
          [`${scp} -F ${shorten(sshConfig)} README.md web.berlin:/tmp/`, 'copy a file to the node'],
          [
            `${ssh} -i ${shorten(sshKey)} -p ${webUi.port} web.berlin@${webUi.host}`,
            'open a shell without the xylem client',
          ],
        ] as const)),
    [`${xylem} ls`, 'list the nodes that you can reach'],
    [`${xylem} status --watch`, 'show which agent serves each root proxy'],
    [`${xylem} connect echo.tokyo`, 'connect to an echo server (Ctrl-D exits)'],
  ];
}

function listGrpcCalls(
  { user: { tls, path }, balancerAddress }: Deployment,
  shorten: (path: string) => string,
): readonly string[] {
  const grpcurl = `grpcurl -cacert ${shorten(tls.ca)} -cert ${shorten(tls.cert)} -key ${shorten(tls.key)} -authority ${DOMAIN}`;
  const service = `${balancerAddress} xylem.access.v1.AccessService`;
  const frames = [
    { open: { target: { leaf: 'berlin', node: 'web', port: HTTP_PORT } } },
    { data: btoa('GET / HTTP/1.0\r\n\r\n') },
  ];
  return [
    `${grpcurl} ${service}/ListNodes`,
    `${grpcurl} ${service}/WatchMembership`,
    `TOKEN=$(cat ${shorten(join(path, 'access-token'))}) ${grpcurl} -expand-headers -H 'authorization: Bearer \${TOKEN}' -d '${frames.map((frame) => JSON.stringify(frame)).join(' ')}' ${service}/Dial`,
  ];
}
