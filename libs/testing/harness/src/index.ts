/**
 * Runs Xylem deployments as real local processes for the demo, the benchmarks and the end-to-end tests. It also
 * provides the clients that send traffic through a deployment and the helpers that inspect its logs and status.
 */
export { AdminClient } from './admin-client.ts';
export { ConnectRefusedError, formatConnectRequest, openConnect } from './clients/connect.ts';
export { ConnectionCrowd } from './clients/crowd.ts';
export type { CrowdMember } from './clients/crowd.ts';
export { EchoConnection } from './clients/echo.ts';
export { setProxyAccessToken } from './clients/login.ts';
export { download, expectedDigest, fetchText, testBytes, upload } from './clients/transfer.ts';
export type { Transfer } from './clients/transfer.ts';
export { childEnvironment, findHostTools, serviceCommand, xylemCommand } from './config.ts';
export type { Command, HostTools } from './config.ts';
export { embeddedStorePath } from './credential-files.ts';
export { Deployment } from './deployment.ts';
export type { ProxyAddresses, ProxyInstance } from './deployment.ts';
export { DeploymentFiles } from './files.ts';
export {
  AGENTS,
  CLOSED_PORT,
  DOMAIN,
  DRAIN,
  ECHO_PORT,
  INITIAL_PROXIES,
  HTTP_PORT,
  LEAVES,
  POLICY,
  REPOSITORY,
  SSH_PORT,
  USER,
  harnessProgramPath,
} from './layout.ts';
export { KubernetesServer } from './kubernetes.ts';
export { NatSite } from './nat-site.ts';
export { StatusPoller, allClaimed } from './status-poller.ts';
export { PortAllocator } from './ports.ts';
export { startPostgres } from './postgres.ts';
export type { Postgres } from './postgres.ts';
export { Balancer } from './processes/balancer.ts';
export { onParentExit } from './processes/parent-exit.ts';
export { Service, describeExit } from './processes/service.ts';
export type { LogLine, ServiceSpec } from './processes/service.ts';
export { waitReady } from './readiness.ts';
export { LogRecorder } from './recorder.ts';
export type { RecordedLine } from './recorder.ts';
export { BALANCER_SOURCE_IP, Rig } from './rig.ts';
export type { RigAgentOptions, RigOptions } from './rig.ts';
export { addSampleServers, addSampleSites } from './sample-machines.ts';
export { prepareSshd } from './ssh.ts';
