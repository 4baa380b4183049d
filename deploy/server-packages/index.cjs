/* global process */

const name = `duetdb-server-${process.platform}-${process.arch}`;
try {
  exports.binary = require.resolve(`${name}/duet`);
} catch (cause) {
  throw new Error(
    `the package ${name}, which contains duet for this machine, is not installed: install it ` +
      "together with duetdb-server, and do not omit optional dependencies",
    { cause },
  );
}
