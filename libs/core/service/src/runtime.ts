/** Recognizes the versions of Node.js that lack security fixes. */
import { isSea } from 'node:sea';

/** The latest security release of the supported line. `npm run check -- newest-node` reports later ones. */
export const FIXED_NODE_VERSION = '26.15.0';

function toSortable(version: string): string {
  return version.replaceAll(/\d+/g, (number) => number.padStart(4, '0'));
}

/** Returns the cause and the remedy if this process runs on a Node.js with known vulnerabilities. */
export function describeVulnerableRuntime(
  version: string = process.versions.node,
  isEmbedded: boolean = isSea(),
): string | undefined {
  // `localeCompare` would load ICU's collation data into every service.
  if (toSortable(version) >= toSortable(FIXED_NODE_VERSION)) return undefined;
  const remedy = isEmbedded
    ? `this executable embeds that version, so install Node.js ${FIXED_NODE_VERSION} and run Xylem's npm package instead`
    : `install Node.js ${FIXED_NODE_VERSION}, and restart Xylem on it`;
  if (Number.parseInt(version, 10) < Number.parseInt(FIXED_NODE_VERSION, 10))
    return `Xylem no longer supports Node.js ${version}, and does not track its vulnerabilities; ${remedy}`;
  return `Node.js ${version} has known vulnerabilities, including some in TLS and HTTP/2; ${remedy}`;
}
