/** What a leaf agent speaks. Other services are imports of their own, such as `@xylem/wire/admin`: generated code is large. */
export * as carry from './gen/xylem/carry/v1/carry.ts';
export * as enrolment from './gen/xylem/enrolment/v1/enrolment.ts';
export * as health from './gen/grpc/health/v1/health.ts';
export * as tunnel from './gen/xylem/tunnel/v1/tunnel.ts';
export { RenewalServiceService as RenewalService } from './gen/xylem/enrolment/v1/enrolment.ts';
export { ProxyState, TunnelServiceService as TunnelService } from './gen/xylem/tunnel/v1/tunnel.ts';

/**
 * The greatest answer of Describe, ListNodes and GetStatus, in bytes: a client must take what may be sent. 20,000
 * tunnels of a few nodes each, or some hundred with thousands.
 */
export const MAX_ANSWER_BYTES = 4 * 1_024 * 1_024;
export { format1TokenSources, isFormat1Open } from './format-1.ts';
