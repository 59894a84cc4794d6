/** The user's desktop session. This is a separate entry point, which services never load. */
export { Autostart } from './autostart.ts';
export { showNotification } from './notifications.ts';
