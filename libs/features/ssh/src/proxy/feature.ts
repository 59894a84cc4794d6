/** The root proxy's part of SSH: the gateway, web terminals and the file browser, which all log in to nodes for users. */
import type { FeatureHost, ProxyFeature } from '@xylem/proxy/feature';
import { EVENT } from '@xylem/service';
import { RegistryService } from '@xylem/wire/registry';
import { SshCredentialProvider } from './ssh-credentials.ts';
import { FilesApi } from './files/files-api.ts';
import { SftpSessionPool } from './files/sftp-pool.ts';
import { Terminals } from './terminals/terminals.ts';
import { SshGateway } from './gateway/gateway.ts';
import { NodeSshClient } from './node-ssh.ts';
import type { NodeSshClientDeps } from './node-ssh.ts';

export { SSH_OPERATIONS } from './operations.ts';

interface SshFeature extends ProxyFeature {
  readonly terminals: Terminals;
  readonly files: FilesApi;
}

export function startSsh(
  host: FeatureHost,
  recordings: NodeSshClientDeps['recordings'],
  greetingDelayMs: number,
): SshFeature {
  const { proxy, domain, tls, link, audit, authorizer, telemetry } = host;
  const logins = new SshCredentialProvider({
    domain,
    trust: () => tls.current().ca,
    fetchCertificate: (request, deadlineMs) => link.unary(RegistryService.getSshCertificate, request, deadlineMs),
  });
  const onRelayRefused: NodeSshClientDeps['onRelayRefused'] = (fields) =>
    telemetry.log.warn(EVENT.relayRefused, fields);
  const nodes = new NodeSshClient({ ...host, logins, gate: authorizer, recordings, onRelayRefused });
  return {
    gateway: new SshGateway({ ...host, nodes, onRelayRefused, greetingDelayMs }),
    terminals: new Terminals(proxy, nodes, authorizer),
    files: new FilesApi({ logins: new SftpSessionPool(nodes, authorizer), audit }),
  };
}
