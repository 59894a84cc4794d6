/** The JSON encoding of unary gRPC methods, which registries and root proxies serve as the public API. */
export { JSON_ERROR_STATUS, JsonApiError } from './json/errors.ts';
export { JsonGateway, writeJsonResponse, toJsonRequest } from './json/gateway.ts';
export type { EncodedCall, JsonResponse, JsonRequest } from './json/gateway.ts';
export { JSON_PAGE_SIZE, parseRoute } from './json/routes.ts';
export type { JsonRoute, RoutePattern } from './json/routes.ts';
export { ROOT_PROXY_ROUTES } from './json/root-proxy-routes.ts';
