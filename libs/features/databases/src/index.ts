/** Logs users in to PostgreSQL, MySQL and MariaDB as personal accounts, and observes their statements. */
export * from './types.ts';
