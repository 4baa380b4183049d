// The tables that drizzle-kit pushes.

import { sql } from 'drizzle-orm';
import * as pg from 'drizzle-orm/pg-core';

export const role = pg.pgEnum('role', ['reader', 'writer']);

export const authors = pg.pgTable('authors', {
  id: pg.uuid().primaryKey().defaultRandom(),
  name: pg.varchar().notNull().unique(),
  code: pg.varchar({ length: 8 }),
  role: role().notNull().default('reader'),
  settings: pg.json(),
  flags: pg.jsonb().default({}),
  taste: pg.vector({ dimensions: 2 }),
  active: pg.boolean().default(true),
  created: pg.timestamp().defaultNow(),
});

export const posts = pg.pgTable(
  'posts',
  {
    id: pg.serial().primaryKey(),
    author: pg.uuid().references(() => authors.id, { onDelete: 'cascade' }),
    title: pg.text().default('untitled'),
    tags: pg.text().array(),
    grid: pg.integer().array().array(),
    price: pg.numeric({ precision: 8, scale: 2 }),
  },
  (post) => [
    pg.index().on(post.title),
    // The columns of these indexes are not in the order of the table.
    pg.index('by_price').on(post.price.desc(), post.title, post.author),
    pg.uniqueIndex('one_title').on(post.title, post.author),
    pg.check('is_priced', sql`${post.price} >= 0`),
  ],
);

export const likes = pg.pgTable(
  'likes',
  { author: pg.uuid().notNull(), post: pg.integer().notNull() },
  (like) => [pg.primaryKey({ columns: [like.author, like.post] })],
);
