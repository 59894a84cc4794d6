/** Edits the `databases` list in an agent's configuration file and leaves the rest of the file unchanged. */
import { rmSync } from 'node:fs';
import { errorMessage, foldCase } from '@xylem/base';
import type { AgentConfig } from '@xylem/agent/config';
import { formatSuggestion } from '@xylem/client/cluster/name-cache';
import { YamlText } from '@xylem/service/yaml-text';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { agentConfigFile } from '@xylem/client/host/installations';
import { findServiceInput } from '@xylem/client/host/container';
import type { DatabaseSettings } from './entry.ts';
import { storeFile } from './stored-files.ts';

const LIST = ['databases'] as const;

export function listDatabaseNames(text: string): readonly string[] {
  const yaml = applySafely(() => new YamlText(text));
  const entries = yaml.get(LIST);
  return Array.isArray(entries) ? entries.map((_, index) => foldCase(String(yaml.get([...LIST, index, 'name'])))) : [];
}

/** Adds an entry, in place of the one with the same name if there is one. */
export function putDatabaseEntry(text: string, settings: DatabaseSettings): string {
  const index = listDatabaseNames(text).indexOf(settings.name);
  const rest = index < 0 ? text : removeDatabaseEntry(text, settings.name);
  const accountSite = index < 0 ? undefined : new YamlText(text).get([...LIST, index, 'accountSite']);
  const entry = Object.fromEntries(
    Object.entries({ ...settings, accountSite }).filter(([, value]) => value !== undefined),
  );
  return applySafely(() => new YamlText(rest).append(LIST, entry)).text;
}

export function removeDatabaseEntry(text: string, name: string): string {
  const names = listDatabaseNames(text);
  if (names.includes(name)) return applySafely(() => new YamlText(text).remove(LIST, names.indexOf(name))).text;
  const suggestion = formatSuggestion(name, names, 'xylem db ls');
  throw new CommandError(STATUS.noHost, `no such database: ${JSON.stringify(name)}${suggestion}`);
}

function applySafely(edit: () => YamlText): YamlText {
  try {
    return edit();
  } catch (error) {
    const problem = `cannot change databases safely: ${errorMessage(error)}`;
    throw new CommandError(STATUS.failed, `${problem}; edit the configuration file by hand`, { cause: error });
  }
}

/** Loads an edited configuration as the agent would, without saving it. Rejects with a CommandError. */
export async function loadDraft(directory: string, text: string): Promise<AgentConfig> {
  const { loadAgentConfig } = await import('@xylem/agent/config');
  const draft = storeFile(directory, 'draft', 'yaml', text);
  try {
    const { argv, env } = findServiceInput('leaf-agent', agentConfigFile(directory));
    const outcome = loadAgentConfig({ argv: [...argv, '--config', draft], env });
    if (outcome.kind === 'loaded') return outcome.config;
    const problems = outcome.text.trimEnd().replaceAll(draft, agentConfigFile(directory));
    throw new CommandError(
      STATUS.usage,
      `nothing was changed, because the agent would refuse the result:\n${problems}`,
    );
  } finally {
    rmSync(draft, { force: true });
  }
}
