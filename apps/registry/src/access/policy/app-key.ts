import type { YamlText } from '@xylem/service/yaml-text';

/** Returns the app's YAML key as the policy spells it. The key may contain upper-case letters. */
export function findAppKey(policy: YamlText, host: string): string | undefined {
  return Object.keys(policy.get(['apps']) ?? {}).find((key) => key.toLowerCase() === host);
}
