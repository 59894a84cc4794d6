import { chromium } from 'playwright-core';
import type { Browser } from 'playwright-core';

/** Path of Debian's Chromium. */
export const CHROMIUM = '/usr/bin/chromium';

/** Launches a headless browser. As root, Chromium can start only without its sandbox. */
export function openBrowser(args: string[] = [], executablePath: string = CHROMIUM): Promise<Browser> {
  return chromium.launch({ executablePath, chromiumSandbox: process.getuid?.() !== 0, args });
}
