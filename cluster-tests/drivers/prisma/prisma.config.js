// With a driver adapter, Prisma runs its schema engine as WebAssembly and downloads no binary.

import { PrismaPg } from '@prisma/adapter-pg';
import pg from 'pg';
import { defineConfig } from 'prisma/config';

const TEXT = 25;
const TEXTS = 1009;
// The adapter refuses results of the catalog's types `"char"`, `name` and `name[]`, also from
// PostgreSQL (https://github.com/prisma/orm/issues/27403).
const READ_AS = { 18: TEXT, 19: TEXT, 1003: TEXTS };

class Pool extends pg.Pool {
  async query(...statement) {
    const result = await super.query(...statement);
    for (const field of result.fields ?? []) {
      field.dataTypeID = READ_AS[field.dataTypeID] ?? field.dataTypeID;
    }
    return result;
  }
}

const options = { connectionString: process.env.DATABASE_URL, allowExitOnIdle: true };

export default defineConfig({
  experimental: { adapter: true },
  engine: 'js',
  adapter: async () => new PrismaPg(new Pool(options)),
});
