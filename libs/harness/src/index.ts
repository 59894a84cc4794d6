/**
 * Runs Xylem deployments as real local processes for the demo, the benchmarks and the end-to-end tests. It also
 * provides the clients that send traffic through a deployment and the helpers that inspect its logs and status.
 */
export { ConnectRefused, connectRequest, openConnect } from './clients/connect.ts';
export { EchoConnection } from './clients/echo.ts';
export { logInAt } from './clients/login.ts';
export { download, fetchText, testBytes, upload } from './clients/transfer.ts';
export type { Transfer } from './clients/transfer.ts';
export { childEnvironment, findTools, serviceCommand, xylemCommand } from './config.ts';
export type { Command, HostTools } from './config.ts';
export { Deployment } from './deployment.ts';
export type { ProxyAddresses, ProxyPart } from './deployment.ts';
export { Files } from './files.ts';
export {
  CLOSED_PORT,
  DOMAIN,
  DRAIN,
  ECHO_PORT,
  FIRST_PROXIES,
  HTTP_PORT,
  LEAVES,
  POLICY,
  REPOSITORY,
  SSH_PORT,
  USER,
  ownProgram,
} from './layout.ts';
export { Observer, allClaimed } from './observer.ts';
export { Ports } from './ports.ts';
export { startPostgres } from './postgres.ts';
export type { Postgres } from './postgres.ts';
export { Balancer } from './processes/balancer.ts';
export { onLifelineCut } from './processes/lifeline.ts';
export { Service, describeExit } from './processes/service.ts';
export type { LogLine, ServiceSpec } from './processes/service.ts';
export { waitReady } from './readiness.ts';
export { Recorder } from './recorder.ts';
export type { RecordedLine } from './recorder.ts';
export { BALANCER, Rig } from './rig.ts';
export type { RigOptions } from './rig.ts';
export { prepareSshd } from './ssh.ts';
