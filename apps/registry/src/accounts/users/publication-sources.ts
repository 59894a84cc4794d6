/** The networks to which a publication or a key is limited. */
import { parseSourceList } from '@xylem/api';
import { RegistryRequestError } from '@xylem/operations/errors';

/** Returns the networks in canonical form, or an empty list for `any`. Throws a RegistryRequestError. */
export function parseSources(texts: readonly string[]): string[] {
  const parsed = parseSourceList(texts);
  if ('problem' in parsed) throw new RegistryRequestError('invalid', parsed.problem);
  return parsed;
}

/** Sets the limit of a record. An empty list removes it. */
export function withSources<Limited extends { readonly sources?: readonly string[] | undefined }>(
  limited: Limited,
  sources: readonly string[] = [],
): Omit<Limited, 'sources'> & { sources?: string[] } {
  const { sources: _earlier, ...record } = limited;
  return sources.length === 0 ? record : { ...record, sources: [...sources] };
}
