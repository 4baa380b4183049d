// Tests TypeORM's synchronize. A second run must change nothing, because TypeORM drops and adds a
// column whose type it does not recognise.

import assert from 'node:assert/strict';
import { DataSource, EntitySchema } from 'typeorm';
import { urls } from './common.js';

const Author = new EntitySchema({
  name: 'author',
  columns: {
    id: { type: 'uuid', primary: true, generated: 'uuid' },
    name: { type: String, unique: true },
    code: { type: 'varchar', length: 8, nullable: true },
    role: { type: 'enum', enum: ['reader', 'writer'], default: 'reader' },
    settings: { type: 'json' },
    flags: { type: 'jsonb', default: {} },
    tags: { type: 'varchar', array: true, nullable: true },
    taste: { type: 'vector', length: 2, nullable: true },
    active: { type: Boolean, default: true },
    created: { type: 'timestamp', createDate: true },
  },
});
const Post = new EntitySchema({
  name: 'post',
  columns: {
    id: { type: Number, primary: true, generated: true },
    title: { type: String, default: 'untitled', comment: 'shown in lists' },
    body: { type: 'text', nullable: true },
    price: { type: 'numeric', precision: 8, scale: 2, default: 0 },
    published: { type: 'timestamptz', nullable: true },
  },
  relations: { author: { type: 'many-to-one', target: 'author', onDelete: 'CASCADE' } },
  indices: [{ columns: ['title', 'published'] }],
  checks: [{ expression: '"price" >= 0' }],
});

const open = (url) =>
  new DataSource({ type: 'postgres', url, entities: [Author, Post], synchronize: true }).initialize();

const first = await open(urls[0]);
const ann = { name: 'Ann', settings: { dark: true }, tags: ['a'], taste: [1, 0.5] };
await first.getRepository(Author).save({ ...ann });
await Promise.all(
  urls.map(async (url, number) => {
    const source = await open(url);
    const { upQueries } = await source.driver.createSchemaBuilder().log();
    assert.deepEqual(upQueries, []);
    const author = await source.getRepository(Author).findOneByOrFail({ name: 'Ann' });
    assert.deepEqual({ ...author, ...ann }, author);
    await source.getRepository(Post).save({ title: `Post ${number}`, author });
    await source.destroy();
  }),
);
const posts = await first.getRepository(Post).find({ relations: { author: true }, take: 10 });
assert.equal(posts.filter((post) => post.author.name === 'Ann').length, urls.length);
await first.destroy();
