/**
 * Encodes messages for chat and push services. Names, reasons and causes come from users and agents, so each format shows
 * them in a way that cannot become a link, a mention or markup.
 */
import { randomUUID } from 'node:crypto';
import type { WebhookFormat } from '../../config/notification-settings.ts';

export type Quote = (text: string) => string;

export interface Message {
  readonly event: string;
  /**
   * Returns the message text. Every value that Xylem did not write is passed through `quote`. A quoted value never
   * spans lines.
   */
  readonly text: (quote: Quote) => string;
  readonly link: { readonly path: string; readonly label: string };
  /** Machine-readable fields. Only the `slack` format includes them. */
  readonly fields?: object;
}

export interface Payload {
  readonly body: string;
  readonly headers: Readonly<Record<string, string>>;
}

const ZERO_WIDTH_SPACE = '\u200b';
/**
 * Length limit for one quoted value. Discord accepts 2,000 characters per message, and a line has up to four such
 * values.
 */
const MAX_DISCORD_QUOTE = 400;
const MAX_DISCORD_LENGTH = 1_990;
const DISCORD_SUPPRESS_EMBEDS = 4;
/** Well below the limits of Slack, Teams and Google Chat. */
const MAX_CHAT_LENGTH = 8_000;
/** ntfy turns a message of 4,096 bytes into an attachment. */
const MAX_NTFY_BYTES = 4_000;

/** @param webUrl The address of the web UI, if it is known. */
export function encodeMessage(format: WebhookFormat, { event, text, link, fields }: Message, webUrl = ''): Payload {
  const url = URL.parse(link.path, webUrl)?.href;
  const withLink = (quote: Quote, markup = `<${url}|${link.label}>`, maxLength = MAX_CHAT_LENGTH): string =>
    truncateLines(text(quote), maxLength - markup.length) + (url === undefined ? '' : `\n${markup}`);
  const json = (body: object): Payload => ({
    body: JSON.stringify(body),
    headers: { 'content-type': 'application/json' },
  });
  switch (format) {
    case 'slack':
      return json({ id: randomUUID(), event, text: withLink(quoteForSlack), url, ...fields });
    case 'discord': {
      const content = withLink(quoteForDiscord, `<${url}>`, MAX_DISCORD_LENGTH);
      return json({ content, allowed_mentions: { parse: [] }, flags: DISCORD_SUPPRESS_EMBEDS });
    }
    case 'google-chat':
      return json({ text: withLink(quoteForGoogleChat) });
    case 'teams':
      return json(buildTeamsMessage(truncateLines(text(quoteForTeams), MAX_CHAT_LENGTH), link.label, url));
    case 'ntfy':
      return {
        body: Buffer.from(text(quoteForNtfy)).toString('utf8', 0, MAX_NTFY_BYTES),
        headers: { 'content-type': 'text/plain; charset=utf-8', 'x-title': 'Xylem', ...(url && { 'x-click': url }) },
      };
  }
}

/** Truncates at a line boundary, so that no quoted value is cut in half. The first line is always kept. */
function truncateLines(text: string, maxLength: number): string {
  const end = Math.max(text.lastIndexOf('\n', maxLength), text.indexOf('\n'));
  return text.length <= maxLength || end === -1 ? text : `${text.slice(0, end)}\n…`;
}

/** Breaks up URLs with a zero-width space, because ntfy's apps would turn them into links. */
function quoteForNtfy(text: string): string {
  return `“${text.replaceAll('://', `:${ZERO_WIDTH_SPACE}//`)}”`;
}

/** Builds an Adaptive Card. A `TextRun`, unlike a `TextBlock`, does not interpret Markdown. */
function buildTeamsMessage(text: string, label: string, url: string | undefined): object {
  const content = {
    $schema: 'http://adaptivecards.io/schemas/adaptive-card.json',
    type: 'AdaptiveCard',
    version: '1.2',
    body: text.split('\n').map((line) => ({ type: 'RichTextBlock', inlines: [{ type: 'TextRun', text: line }] })),
    actions: url === undefined ? [] : [{ type: 'Action.OpenUrl', title: label, url }],
  };
  const attachment = { contentType: 'application/vnd.microsoft.card.adaptive', contentUrl: null, content };
  return { type: 'message', attachments: [attachment] };
}

/** Breaks up `{{`, because Adaptive Cards evaluate `{{DATE(...)}}` and `{{TIME(...)}}` in any text. */
function quoteForTeams(text: string): string {
  return `“${text.replaceAll(/\{(?=\{)/g, `{${ZERO_WIDTH_SPACE}`)}”`;
}

function quoteForSlack(text: string): string {
  return toCodeSpan(text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;'));
}

function quoteForDiscord(text: string): string {
  const inner = toCodeSpan(text).slice(1, -1);
  return `\`${inner.length > MAX_DISCORD_QUOTE ? `${inner.slice(0, MAX_DISCORD_QUOTE).toWellFormed()}…` : inner}\``;
}

/**
 * Replaces angle brackets with look-alike characters. Google Chat uses the brackets for mentions and links, and
 * documents no way to escape them.
 */
function quoteForGoogleChat(text: string): string {
  return toCodeSpan(text.replaceAll('<', '‹').replaceAll('>', '›').replaceAll('://', `:${ZERO_WIDTH_SPACE}//`));
}

/** Some chat servers act on mentions such as @everyone even inside a code span, so a zero-width space follows the @. */
function toCodeSpan(text: string): string {
  return `\`${text.replaceAll('`', "'").replaceAll(/\B@/g, `@${ZERO_WIDTH_SPACE}`)}\``;
}
