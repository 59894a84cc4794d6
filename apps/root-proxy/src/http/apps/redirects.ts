/** Translates between an app's public URLs and those of its upstream. Only the scheme and authority ever change. */
import { BlockList, isIP } from 'node:net';
import type { AppRequest } from './types.ts';

/** Splits an absolute or scheme-relative URL into scheme, host, port and the rest. URLs with userinfo do not match. */
const HTTP_URL = /^(?:(https?):)?\/\/(\[[0-9a-f:.]+\]|[a-z0-9_.-]+)(?::(\d*))?([/?#].*)?$/is;
/** Splits a Refresh header into what precedes the URL, the URL, and its closing quote. */
const REFRESH = /^([\d.]+[ \t]*[;, \t][ \t]*(?:url[ \t]*=[ \t]*)?['"]?)(.*?)(['"]?)$/is;

/** Address ranges that are not reachable from outside a site. */
const INTERNAL = new BlockList();
for (const network of [
  '0.0.0.0/32',
  '10.0.0.0/8',
  '100.64.0.0/10',
  '127.0.0.0/8',
  '169.254.0.0/16',
  '172.16.0.0/12',
  '192.168.0.0/16',
  '::/127',
  'fc00::/7',
  'fe80::/10',
]) {
  const [address = '', prefix] = network.split('/');
  INTERNAL.addSubnet(address, Number(prefix), isIP(address) === 6 ? 'ipv6' : 'ipv4');
}

/** Points a `Location`, `Content-Location` or `Refresh` header at the public origin if it names the upstream. */
export function rewriteRedirect(name: string, value: string, request: AppRequest): string {
  if (/^(?:content-)?location$/i.test(name)) return toPublicUrl(value, request);
  const [, before, url = '', after] = (/^refresh$/i.test(name) && REFRESH.exec(value)) || [];
  return before === undefined ? value : `${before}${toPublicUrl(url, request)}${after}`;
}

/** Replaces the app's public origin in a URL with the origin that the upstream server sees in the Host header. */
export function toUpstreamUrl(url: string, request: AppRequest, hostHeader: string): string {
  const [origin = ''] = /^\w+:\/\/[^/?#]*/.exec(url) ?? [];
  if (!isPublicOrigin(origin, request)) return url;
  return `${request.app.options?.trust === undefined ? 'http' : 'https'}://${hostHeader}${url.slice(origin.length)}`;
}

/** Reports whether this is the app's own origin. Unlike browsers, programs may spell out the default port. */
export function isPublicOrigin(origin: string, { scheme, authority }: AppRequest): boolean {
  const normalize = (text: string): string => text.toLowerCase().replace(scheme === 'https' ? /:443$/ : /:80$/, '');
  return normalize(origin) === normalize(`${scheme}://${authority}`);
}

function toPublicUrl(url: string, request: AppRequest): string {
  const [, scheme, host, port, rest = ''] = HTTP_URL.exec(url) ?? [];
  if (host === undefined) return url;
  const isHttps = scheme === undefined ? request.app.options?.trust !== undefined : scheme.toLowerCase() === 'https';
  const isOwn = namesUpstream(host.toLowerCase().replace(/\.$/, ''), Number(port) || (isHttps ? 443 : 80), request);
  return isOwn ? `${request.scheme}://${request.authority}${rest}` : url;
}

function namesUpstream(host: string, port: number, { app, host: publicHost }: AppRequest): boolean {
  const { hostHeader = '', serverName = '', rewriteHosts = [] } = app.options ?? {};
  if (rewriteHosts.includes(host) || rewriteHosts.includes(`${host}:${port}`)) return true;
  if (host === publicHost || host === `${app.node}.${app.leaf}`) return true;
  const isConfigured = host === hostHeader.replace(/:\d+$/, '') || host === serverName;
  if (!isInternalAddress(host)) return isConfigured || (host === app.node && port === app.port);
  // The port must match too, because another port belongs to another service. For example, OAuth clients receive
  // redirects on a loopback port of the user's machine.
  return (
    port === app.port || hostHeader === `${host}:${port}` || (hostHeader === host && (port === 80 || port === 443))
  );
}

function isInternalAddress(host: string): boolean {
  const address = host.replace(/^\[|\]$/g, '');
  const family = isIP(address);
  return family === 0 ? host === 'localhost' : INTERNAL.check(address, family === 6 ? 'ipv6' : 'ipv4');
}
