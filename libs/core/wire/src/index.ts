/**
 * Generated protobuf types and gRPC service definitions. This entry point exports those that a leaf agent needs. The
 * other services have their own entry points, such as `@xylem/wire/admin`, because the generated code is large.
 */
export * as carry from './gen/xylem/carry/v1/carry.ts';
export * as enrolment from './gen/xylem/enrolment/v1/enrolment.ts';
export * as health from './gen/grpc/health/v1/health.ts';
export * as tunnel from './gen/xylem/tunnel/v1/tunnel.ts';
export { RenewalServiceService as RenewalService } from './gen/xylem/enrolment/v1/enrolment.ts';
export { ProxyState, TunnelServiceService as TunnelService } from './gen/xylem/tunnel/v1/tunnel.ts';

/**
 * Maximum response size of Describe, ListNodes and GetStatus, in bytes. Clients must accept responses of this size. It
 * is enough for 20,000 tunnels with a few nodes each, or a few hundred tunnels with thousands of nodes.
 */
export const MAX_ANSWER_BYTES = 4 * 1_024 * 1_024;
