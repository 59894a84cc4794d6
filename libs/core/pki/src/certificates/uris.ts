import type { X509Certificate } from 'node:crypto';
import { parseJson } from '@xylem/base';

/**
 * Returns the URI SANs of an end-entity certificate, or an empty list if they are malformed. Also returns an empty list
 * for a CA certificate, because TLS itself would accept one as a client certificate.
 */
export function readUriSans(certificate: X509Certificate): readonly string[] {
  if (certificate.ca) return [];
  try {
    return parseUriSans(certificate.subjectAltName ?? '');
  } catch {
    // The getter throws for a list of names that is empty or malformed.
    return [];
  }
}

/**
 * Extracts the URI SANs from Node's subjectAltName string, such as `DNS:a, URI:spiffe://x/leaf/b`.
 *
 * Since CVE-2021-44532, Node encodes ambiguous values (with commas, quotes, backslashes or unprintable characters) as
 * JSON strings. Any syntax error yields an empty list, so that an identity is never partially parsed.
 */
export function parseUriSans(text: string): readonly string[] {
  const entry = /(?<type>[A-Za-z][A-Za-z0-9 ]*):(?<value>"(?:[^"\\]|\\.)*"|[^,"]*)(?:, |$)/uy;
  const uris: string[] = [];
  while (entry.lastIndex < text.length) {
    const groups = entry.exec(text)?.groups;
    if (groups === undefined) return [];
    const value = unquoted(groups['value'] ?? '');
    if (value === undefined) return [];
    if (groups['type'] === 'URI') uris.push(value);
  }
  return uris;
}

function unquoted(value: string): string | undefined {
  if (!value.startsWith('"')) return value;
  const parsed = parseJson(value);
  return typeof parsed === 'string' ? parsed : undefined;
}
