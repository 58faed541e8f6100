const { name, version, optionalDependencies } = require("./package.json");

function binaryPath() {
  const platform = `${process.platform}-${process.arch}`;
  const needed = `${name}-${platform}`;
  if (!(needed in optionalDependencies)) {
    throw new Error(`${name} has no binary for ${platform}, only ${Object.keys(optionalDependencies).join(", ")}`);
  }
  try {
    return require.resolve(`${needed}/kelpie`);
  } catch (cause) {
    throw new Error(`${name} needs the package ${needed} ${version}: install it, and do not use --omit=optional`, {
      cause,
    });
  }
}

module.exports = { binaryPath };
