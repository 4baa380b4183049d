// The addresses of the nodes.

const ports = process.env.PGPORT.split(',');
const login = `${process.env.PGUSER}:${encodeURIComponent(process.env.PGPASSWORD)}`;

export const urls = process.env.PGHOST.split(',').map(
  (host, at) => `postgresql://${login}@${host}:${ports[at]}/duet`,
);
