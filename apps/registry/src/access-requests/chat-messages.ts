/**
 * Formats access request events for chat services. Names, reasons and comments come from users, so each format shows
 * them in a way that cannot become a link, a mention or markup.
 */
import { randomUUID } from 'node:crypto';
import type { AccessRequestView } from '@xylem/api';
import type { AccessWebhookSettings } from '../config/access-request-settings.ts';
import type { AccessEventKind } from './request-events.ts';

type ChatFormat = NonNullable<AccessWebhookSettings['format']>;
type Quote = (text: string) => string;

const LINK_TEXT = 'Open the request';
const ZERO_WIDTH_SPACE = '\u200b';
/** Discord accepts 2,000 characters, and a message quotes up to four texts. */
const MAX_DISCORD_QUOTE = 400;
const DISCORD_SUPPRESS_EMBEDS = 4;

/** @param url The request's page in the web UI, if its address is known. */
export function buildWebhookPayload(
  format: ChatFormat,
  kind: AccessEventKind,
  request: AccessRequestView,
  url: string | undefined,
): object {
  const withLink = (quote: Quote, link: string): string =>
    `${formatEvent(kind, request, quote)}${url === undefined ? '' : `\n${link}`}`;
  switch (format) {
    case 'slack': {
      const text = withLink(quoteForSlack, `<${url}|${LINK_TEXT}>`);
      return { id: randomUUID(), event: kind, text, url, request: { ...request, actions: undefined } };
    }
    case 'discord': {
      const content = withLink(quoteForDiscord, `<${url}>`);
      return { content, allowed_mentions: { parse: [] }, flags: DISCORD_SUPPRESS_EMBEDS };
    }
    case 'google-chat':
      return { text: withLink(quoteForGoogleChat, `<${url}|${LINK_TEXT}>`) };
    case 'teams':
      return buildTeamsMessage(formatEvent(kind, request, quoteForTeams), url);
  }
}

function formatEvent(kind: AccessEventKind, request: AccessRequestView, quote: Quote): string {
  const { id, target, duration, reason, expiresAt, decidedBy, revokedBy, comment, coverage } = request;
  const what = `request ${id} by ${quote(request.user)} for ${quote(target)}`;
  const note = comment === '' ? '' : ` Comment: ${quote(comment)}`;
  switch (kind) {
    case 'access.requested': {
      const size = coverage !== null && coverage.nodeCount > 1 ? ` (${coverage.nodeCount} nodes)` : '';
      const length = request.extends === null ? duration : `another ${duration}, to extend request ${request.extends}`;
      const privileges = request.privileges.length === 0 ? '' : ` as ${quote(request.privileges.join(', '))}`;
      return `${quote(request.user)} requests ${quote(target)}${size}${privileges} for ${length}. Reason: ${quote(reason)}\nTo approve: xylem access approve ${id}`;
    }
    case 'access.approved':
      return `${quote(decidedBy ?? '')} approved ${what}, until ${expiresAt}.${note}`;
    case 'access.denied':
      return `${quote(decidedBy ?? '')} denied ${what}.${note}`;
    case 'access.revoked':
      return `${quote(revokedBy ?? '')} revoked ${what}.${note}`;
    case 'access.expired':
      return `The ${what} expired${decidedBy === null ? ' without a decision' : ''}.`;
  }
}

/** Builds an Adaptive Card. A `TextRun`, unlike a `TextBlock`, does not interpret Markdown. */
function buildTeamsMessage(text: string, url: string | undefined): object {
  const content = {
    $schema: 'http://adaptivecards.io/schemas/adaptive-card.json',
    type: 'AdaptiveCard',
    version: '1.2',
    body: text.split('\n').map((line) => ({ type: 'RichTextBlock', inlines: [{ type: 'TextRun', text: line }] })),
    actions: url === undefined ? [] : [{ type: 'Action.OpenUrl', title: LINK_TEXT, url }],
  };
  const attachment = { contentType: 'application/vnd.microsoft.card.adaptive', contentUrl: null, content };
  return { type: 'message', attachments: [attachment] };
}

/** Adaptive Cards replace `{{DATE(...)}}` and `{{TIME(...)}}` in any text. */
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

/** Google Chat documents no escape for the angle brackets of its mentions and links, so similar characters replace them. */
function quoteForGoogleChat(text: string): string {
  return toCodeSpan(text.replaceAll('<', '‹').replaceAll('>', '›').replaceAll('://', `:${ZERO_WIDTH_SPACE}//`));
}

/** Some chat servers act on mentions such as @everyone even inside a code span, so a zero-width space follows the @. */
function toCodeSpan(text: string): string {
  return `\`${text.replaceAll('`', "'").replaceAll(/\B@/g, `@${ZERO_WIDTH_SPACE}`)}\``;
}
