/** Generates the CLI reference from the commands' help. Text that several commands share stands once, and is linked. */
import { loadFeatures } from '@xylem/cli/features';
import { createProgram, useFullHelp } from '@xylem/cli/program';

import { code } from './markdown.ts';

type Command = ReturnType<typeof createProgram>;
type Option = Command['options'][number];

interface Page {
  /** The commands that the configuration reference describes. */
  readonly services: readonly string[];
  /** The link to the section that has an option or a paragraph, by its text. */
  readonly sections: Map<string, string>;
}

const FEATURES = await loadFeatures('all');
const LIST = new Intl.ListFormat('en-GB');
const CONNECTION_POINTER = /\n+Connection options, such as (.+): xylem help connection$/;

export function cliPage(services: readonly string[]): readonly string[] {
  const silent = { out: () => undefined, note: () => undefined, color: false, rows: undefined };
  const program = useFullHelp(createProgram(silent, FEATURES));
  return [
    '# CLI reference',
    'The `--help` text of every command. Options and text that several commands share are listed once. For the options\n' +
      'of the services, see [configuration](configuration.md).',
    ...commandBlocks(program, 'xylem', { services, sections: new Map() }),
  ];
}

/** Tells whether the option's description is no longer than a link to it would be. */
function isBrief({ description }: Option): boolean {
  return description.length <= 25;
}

function keyOf({ flags, description, defaultValue, argChoices }: Option): string {
  return JSON.stringify([flags, description, defaultValue, argChoices]);
}

function anchorOf(path: string): string {
  return `#${path.replaceAll(' ', '-')}`;
}

function commandBlocks(command: Command, path: string, page: Page): readonly string[] {
  const visible = command.createHelp().visibleCommands(command);
  const children = command.commands.filter((child) => visible.includes(child));
  const isService = (child: Command): boolean => path === 'xylem' && page.services.includes(child.name());
  const lists = [...Map.groupBy(children, (child) => child.helpGroup() || 'Commands:')].map(([heading, group]) => {
    const links = group.map((child) => {
      const target = isService(child) ? `configuration.md#${child.name()}` : anchorOf(`${path} ${child.name()}`);
      return `[${child.name()}](${target})`;
    });
    return `${heading} ${links.join(', ')}`;
  });
  return [
    `## ${path}`,
    ...helpBlocks(command, path, page),
    ...lists,
    ...children.flatMap((child) => (isService(child) ? [] : commandBlocks(child, `${path} ${child.name()}`, page))),
  ];
}

/** Returns the command's help without its subcommands, and links in place of what an earlier section has. */
function helpBlocks(command: Command, path: string, page: Page): readonly string[] {
  const shared = new Map<string, string[]>();
  const isFirst = (key: string, name: string): boolean => {
    const section = page.sections.get(key);
    if (section === undefined) page.sections.set(key, `[${path}](${anchorOf(path)})`);
    else shared.set(section, [...(shared.get(section) ?? []), name]);
    return section === undefined;
  };
  const own = command
    .createHelp()
    .visibleOptions(command)
    .filter((option) => command.options.includes(option))
    .filter((option) => isBrief(option) || isFirst(keyOf(option), code(option.long ?? option.flags)));
  const help = renderHelp(command, own);
  const [pointer = '', examples] = CONNECTION_POINTER.exec(help) ?? [];
  const paragraphs = help
    .replace(pointer, '')
    .split('\n\n')
    .filter((text, index) => {
      if (/^(?:Usage|Options|Arguments):/.test(text)) return true;
      return isFirst(text, index === 1 ? 'the description' : text.startsWith('Example') ? 'the examples' : 'the notes');
    });
  const links = [
    ...(examples === undefined
      ? []
      : [`\nAlso takes [connection options](#xylem), such as ${examples.replaceAll(/--\S+/g, code)}.`]),
    ...[...shared].map(([link, names]) => `\nSee ${link} for ${LIST.format(new Set(names))}.`),
  ];
  return [`\`\`\`text\n${paragraphs.join('\n\n')}\n\`\`\`${links.join('')}`];
}

function renderHelp(command: Command, options: Option[]): string {
  let help = '';
  command.configureHelp({ visibleOptions: () => options, visibleCommands: () => [] });
  command.configureOutput({
    writeOut: (text) => void (help += text),
    getOutHelpWidth: () => 120,
    getOutHasColors: () => false,
  });
  command.outputHelp();
  return help.trim();
}
