/**
 * The runtime shared by the registry, the root proxy and the leaf agent: configuration from files, environment
 * variables and flags (`config/`); logs, metrics, traces and health endpoints (`telemetry/`); and the process
 * lifecycle, from startup to graceful shutdown (`run.ts`).
 */
export {
  addressLimitKey,
  findDefaultInterface,
  httpProxyFor,
  httpProxyUrlFor,
  unmapIpv4Address,
  reachableHost,
} from './addresses.ts';
export {
  DRILL_CONFLICT,
  commonKeys,
  drillKey,
  memoryLimitKey,
  identityKeys,
  resolveAuditFile,
} from './config/common.ts';
export type { WithDefaultAudit } from './config/common.ts';
export { listConfigKeys, loadConfig, MAX_CONFIG_BYTES } from './config/config.ts';
export type { ConfigInput, ConfigResult } from './config/config.ts';
export { OLD_KEYS } from './migration/old-keys.ts';
export {
  address,
  domainName,
  durationMs,
  httpUrl,
  listenAddress,
  name,
  parseServiceAddress,
  readableFile,
} from './config/schemas.ts';
export type { ServiceAddress } from './config/schemas.ts';
export { readYamlDocument } from './config/yaml.ts';
export { tlsFileDefaults, tlsFileKeys } from './config/tls-files.ts';
export { EXIT, OperatingError, runService } from './run.ts';
export type { RunningService } from './run.ts';
export { startCommandTracing } from './telemetry/command-tracing.ts';
export { auditHooks, credentialHooks } from './telemetry/credentials.ts';
export { observeFileCredentials } from './telemetry/file-credentials.ts';
export { createLog } from './telemetry/log.ts';
export type { Log, LogFields } from './telemetry/log.ts';
export type {
  Counter,
  CounterBy,
  Histogram,
  LabelledCounter,
  LabelledHistogram,
  Metrics,
} from './telemetry/metrics.ts';
export { createMetrics } from './telemetry/metrics.ts';
export { describeHttpMethod } from './telemetry/http-method.ts';
export { NOOP_TRACING } from './telemetry/tracing.ts';
export { ATTRIBUTE, EVENT, METRIC, SPAN } from './telemetry/names.ts';
export { serveOps } from './telemetry/ops.ts';
export type { OpsServer } from './telemetry/ops.ts';
export { startTelemetry } from './telemetry/telemetry.ts';
export type { Telemetry, TelemetryOptions } from './telemetry/telemetry.ts';
export type { Attributes, CallSpanName, SpanHandle, Tracing } from './telemetry/tracing.ts';
export { observeWebCertificate } from './telemetry/web-certificate-metrics.ts';
export { formatLogLine } from './telemetry/log-format.ts';
export { descriptorProblems } from './telemetry/descriptors.ts';
export { toEnvVariable, toFlagName } from './config/key.ts';
