import { parseJson } from '@xylem/base';

/**
 * Decodes the claims of a statement received directly from a registry. Does not verify the signature; the agent does.
 */
export function readClaims(statement: string): Partial<Record<'iat' | 'exp' | 'rev' | 'groups', unknown>> {
  return parseJson(Buffer.from(statement.split('.')[1] ?? '', 'base64url').toString()) ?? {};
}
