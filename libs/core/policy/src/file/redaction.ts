/** Hides the values of the apps' `requestHeaders`, which may be credentials for the upstream. */
import type { Policy } from '../rules/types.ts';
import { PolicyDocument } from './document.ts';
import type { YamlValue } from './document.ts';
import { foldPolicyText } from './policy-text.ts';
import { applyTextEdits } from './text-edits.ts';
import type { TextEdit } from './text-edits.ts';

export const HIDDEN_HEADER_VALUE = '(hidden from auditors)';

/** A non-empty value in an app's `requestHeaders`. The host and the name are in lower case. */
export interface RequestHeader {
  readonly host: string;
  readonly name: string;
  readonly value: string;
}

/** Replaces each value with a placeholder. Empty values, which remove a header, and all other text are kept. */
export function redactPolicyText(text: string): string {
  return replaceHeaderValues(text, () => HIDDEN_HEADER_VALUE);
}

/** Replaces each non-empty value for which `replace` returns a text. */
export function replaceHeaderValues(text: string, replace: (header: RequestHeader) => string | undefined): string {
  // Skip parsing if the key cannot occur. A backslash counts too, because escapes can spell any quoted key.
  if (!/requestHeaders|\\/.test(text)) return text;
  const hasHeaders = (entry: YamlValue): boolean =>
    [...toEntries(entry).values()].some((app) => toEntries(app).has('requestHeaders'));
  const document = new PolicyDocument(
    foldPolicyText(text, (section, entry) => section === 'apps' && hasHeaders(entry)).text,
  );
  const apps = toEntries(toEntries(document.plain()).get('apps'));
  const edits = [...apps].flatMap(([host, app]) =>
    [...toEntries(toEntries(app).get('requestHeaders')).keys()].flatMap((name): TextEdit[] => {
      const { value } = document.findEntry(['apps', host, 'requestHeaders'], name);
      if (value === undefined || value.text === '') return [];
      const replacement = replace({ host: host.toLowerCase(), name: name.toLowerCase(), value: value.text });
      if (replacement === undefined) return [];
      // Trim the source range to preserve the line break that ends a block scalar.
      return [[value.start, text.slice(value.start, value.end).trimEnd().length, JSON.stringify(replacement)]];
    }),
  );
  return applyTextEdits(
    text,
    edits.sort(([a], [b]) => a - b),
  );
}

/**
 * Returns a problem for each app whose headers contain the placeholder, because storing the policy would overwrite the
 * real value.
 */
export function findRedactedHeaders({ apps }: Policy): string[] {
  return [...(apps ?? [])]
    .filter(([, { options }]) => Object.values(options?.requestHeaders ?? {}).includes(HIDDEN_HEADER_VALUE))
    .map(
      ([host]) =>
        `the requestHeaders of ${host} are hidden in this copy; write the real values, or start from an administrator's copy`,
    );
}

function toEntries(value: YamlValue | undefined): ReadonlyMap<string, YamlValue> {
  return new Map(typeof value === 'object' ? Object.entries(value) : []);
}
