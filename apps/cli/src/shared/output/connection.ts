import { formatTarget, escapeUnprintable } from '@xylem/base';
import type { access } from '@xylem/wire/access';

export function describeTarget({ target }: access.LiveConnection): string {
  const { node = '', leaf = '', port = 0 } = target ?? {};
  return escapeUnprintable(formatTarget({ node, leaf, port }));
}
