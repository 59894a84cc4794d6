/** A gateway such as Rancher serves each cluster under a path, like `/k8s/clusters/c-abcde`. */

/** Returns the path prefix for requests to the API server, without a trailing slash. The prefix is usually empty. */
export function getServerPath(server: URL): string {
  return server.pathname.replace(/\/+$/, '');
}

/** Reports whether a gateway could find a `..` segment in a request target, and so route it to another cluster. */
export function mayLeaveServerPath(target: string): boolean {
  // Undo nested percent-encoding too, because each proxy on the way may decode the path once.
  const path = target
    .replace(/\?.*/s, '')
    .replaceAll(/%(?:25)*([\da-f]{2})/gi, (_, hex: string) => String.fromCodePoint(Number.parseInt(hex, 16)));
  return /[/\\]\.\.(?:[/\\;?#]|$)/.test(path);
}
