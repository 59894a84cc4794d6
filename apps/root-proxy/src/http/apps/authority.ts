/**
 * Chooses the `Host` that an app receives. A reverse proxy on the node may send a host with a final dot or an unknown
 * port to its default site, so only a client that may reach the whole upstream anyway chooses the port.
 */

interface AuthorityQuestion {
  /** The normalized host name. */
  readonly host: string;
  /** The client's `Host` header. */
  readonly sent: string;
  /**
   * What the client was granted: the whole `upstream`, or one `app` in the policy, or one `published` host. A visitor
   * never has the whole upstream, whatever the key's owner may reach.
   */
  readonly granted: 'upstream' | 'app' | 'published';
  /** The host:port of the web UI, or empty if it is not configured. */
  readonly page: string;
  /** The host:port that the client connected to, if it is known. */
  readonly destination: string | undefined;
}

export function chooseAuthority({ host, sent, granted, page, destination = '' }: AuthorityQuestion): string {
  if (granted === 'upstream') return host + readPort(sent);
  const arrival = omitDefault(readPort(destination));
  // The port of arrival is not always public: address translation and TCP load balancers change it without a trace.
  const usesArrival = page === '' || (granted === 'published' && omitDefault(readPort(sent)) === arrival);
  return host + (usesArrival ? arrival : omitDefault(readPort(page)));
}

/** Normalizes a host, so that `grafana.apps.example:443` and `Grafana.apps.example.` are equal. */
export function normalizeHost(host: string): string {
  return host.toLowerCase().replace(/\.?(?::\d+)?$/, '');
}

/** Returns the port with its colon, or an empty string. */
function readPort(address: string): string {
  return /:\d+$/.exec(address)?.[0] ?? '';
}

function omitDefault(port: string): string {
  return port === ':443' ? '' : port;
}
