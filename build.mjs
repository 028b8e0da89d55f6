// Builds dist/fleetd.js and dist/fleetctl.js as bundles, so that they start fast.
// `--install` first installs the dependencies unless the checkout has those of its lock file.
// `--out DIR` builds into DIR instead, and `--version V` sets the version that the programs report.
// `--list-inputs` prints the files that have code in the bundles, and keeps the build only with `--out`.
import { execFileSync, spawnSync } from 'node:child_process'
import {
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { createRequire, isBuiltin } from 'node:module'
import { tmpdir } from 'node:os'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { replaceDist } from './packaging/dist.mjs'

const FROM_COMMONJS =
  "import{createRequire as __createRequire}from'node:module';const require=__createRequire(import.meta.url);"

const MANIFEST = JSON.parse(readFileSync(join(import.meta.dirname, 'package.json'), 'utf8'))
const OLDEST_NODE = Number(MANIFEST.engines.node.replace('>=', ''))

/** npm only warns about `engines`, and an older Node would fail much later, at the first function that it lacks. */
const NODE_CHECK = `if(parseInt(process.versions.node)<${OLDEST_NODE}){console.error(\`error: fleetd needs Node ${OLDEST_NODE} or newer, but \${process.execPath} is \${process.version}\`);process.exit(1)}`

/** These tune malloc and Node for a daemon that is mostly idle (docs/internals/runtime.md). */
const DAEMON_VARIABLES =
  'MALLOC_ARENA_MAX=1 MALLOC_MMAP_THRESHOLD_=32768 MALLOC_TRIM_THRESHOLD_=65536 MALLOC_TOP_PAD_=16384'
/** The flags that make V8 refuse a code cache are set later (daemon/base/v8-flags.ts). */
const DAEMON_FLAGS = '--max-semi-space-size=2 --no-memory-reducer --no-parallel-scavenge'

export const DAEMON_HEADER = shellHeader(DAEMON_VARIABLES, DAEMON_FLAGS)

/**
 * Modules that few daemons need are bundled separately. Maps each source to its file beside the daemon.
 * @type {Record<string, string>}
 */
const APART = {
  'daemon/network/relay/library.ts': 'fleetd-relay.js',
  'daemon/api/http/certificate.ts': 'fleetd-certificate.js',
  'daemon/api/http/fastify-library.ts': 'fleetd-fastify.js',
}

/** Programs that the daemon or systemd starts. Maps each source to its file beside the daemon. */
const HELPERS = {
  'daemon/host/drivers/logs/log-writer-main.ts': 'fleetd-log-writer.js',
  'daemon/data/copy/main.ts': 'fleetd-copy.js',
  'daemon/host/resolver/main.ts': 'fleetd-resolver.js',
  'daemon/host/drivers/tasks/runner-main.ts': 'fleetd-task-runner.js',
}

/** Large libraries that load on first use. Inside the bundle, their source would stay in every daemon's memory. */
const LAZY_LIBRARIES = ['prom-client', 'pino-pretty', 're2js']

/**
 * The paths of the native binaries in the classic-level package. The last exists only if npm compiled the package from
 * source.
 */
const NATIVE_MODULES = [
  ...['linux-x64', 'linux-arm64', 'linux-arm', 'darwin-x64+arm64'].map(platform => `prebuilds/${platform}`),
  'build/Release/classic_level.node',
]

/** koffi's native modules, through which the copying process calls the C library. It needs none of koffi's JavaScript. */
const FFI_MODULES = ['x64', 'arm64', 'armhf'].map(name => `node_modules/koffi/build/koffi/linux_${name}/koffi.node`)

/**
 * The files that have code in the bundles built so far. Only `--list-inputs` collects them, since that takes time.
 * @type {Set<string> | undefined}
 */
let inputs

if (import.meta.filename === process.argv[1]) {
  const { values } = parseArgs({
    options: {
      install: { type: 'boolean' },
      'list-inputs': { type: 'boolean' },
      out: { type: 'string' },
      version: { type: 'string' },
    },
  })
  if (values.install && !isInstalled('.')) installDependencies()
  if (values['list-inputs']) await listInputs(values.out, values.version)
  else if (values.out !== undefined) await bundlePrograms(values.out, values.version)
  else await replaceDist(outdir => bundlePrograms(outdir, values.version))
}

/**
 * @param {string} outdir
 * @param {string} [version] instead of package.json's
 */
async function bundlePrograms(outdir, version) {
  await bundleAgent(outdir, { version })
  copyLauncher(outdir)
  cpSync('protocol/schemas', join(outdir, 'schemas'), { recursive: true })
  await bundleControl(outdir, version)
  writeSystemFiles(outdir)
}

/**
 * Adds what fleetctl needs to assemble a package from the build (cli/hosts/package): the units and scripts, a fleetctl
 * that prefers the Node beside it, and the list of files. It leaves out classic-level's native modules, since
 * few are for hosts.
 * @param {string} outdir
 */
function writeSystemFiles(outdir) {
  const system = join(outdir, 'system')
  for (const source of ['packaging/debian', 'packaging/tarball']) cpSync(source, system, { recursive: true })
  copyFileSync('LICENSE', join(system, 'LICENSE'))
  const control = readFileSync(join(outdir, 'fleetctl.js'), 'utf8').replace(/^.*/, () => shellHeader())
  writeFileSync(join(system, 'fleetctl.js'), control, { mode: 0o755 })
  const modes = readdirSync(outdir, { recursive: true, encoding: 'utf8' })
    .sort()
    .map(path => ({ path, stats: statSync(join(outdir, path)) }))
    .filter(({ path, stats }) => stats.isFile() && !/classic-level.*\.node$/.test(path))
    .map(({ path, stats }) => [path, stats.mode & 0o100 ? 0o755 : 0o644])
  writeFileSync(join(system, 'files.json'), JSON.stringify(Object.fromEntries(modes)))
}

/**
 * @param {string} [out] where to keep the build
 * @param {string} [version] instead of package.json's
 */
async function listInputs(out, version) {
  inputs = new Set()
  const outdir = out ?? mkdtempSync(join(tmpdir(), 'fleetd-inputs-'))
  try {
    await bundlePrograms(outdir, version)
  } finally {
    if (out === undefined) rmSync(outdir, { recursive: true })
  }
  console.log([...inputs].join('\n'))
}

/** @param {import('esbuild').BuildOptions} options */
async function build(options) {
  // esbuild is absent until `--install` has run.
  const esbuild = await import('esbuild')
  const { metafile } = await esbuild.build({ ...options, metafile: inputs !== undefined })
  for (const output of Object.values(metafile?.outputs ?? {}))
    for (const [file, { bytesInOutput }] of Object.entries(output.inputs)) if (bytesInOutput > 0) inputs?.add(file)
}

function installDependencies() {
  // The build tools are dev dependencies, which npm omits when NODE_ENV is production.
  const { status } = spawnSync('npm', ['ci', '--include=dev', '--no-audit', '--no-fund'], {
    // Send the install's output to stderr. This may run within `npm pack`, whose stdout must hold only its own result.
    stdio: ['inherit', 2, 2],
  })
  if (status !== 0) process.exit(status ?? 1)
}

/**
 * Returns a two-line header that is valid as both JavaScript and sh. JavaScript reads the second line as a string and a
 * comment. sh runs it, and execs the `node` next to the program (after resolving symlinks), or else the one on the
 * PATH. An `env -S` shebang cannot make that choice, and neither BusyBox nor pnpm's shims support it.
 */
function shellHeader(variables = '', flags = '') {
  const script = [
    'fleetd_file=$0',
    '[ ! -L "$0" ] || fleetd_file=$(readlink -f -- "$0")',
    'case $fleetd_file in */*) ;; *) fleetd_file=./$fleetd_file; esac',
    'fleetd_node=${fleetd_file%/*}/node',
    '[ -f "$fleetd_node" ] || fleetd_node=node',
    ...(variables === '' ? [] : [`export ${variables}`]),
    `exec "$fleetd_node" ${flags} -- "$0" "$@"`,
  ]
  return `#!/bin/sh\n':' //; ${script.join('; ')}`
}

/**
 * Whether npm has installed the locked version of every package. Optional ones, for other systems, may be absent.
 * @param {string} checkout
 */
export function isInstalled(checkout) {
  /** @type {(file: string) => Record<string, { version: string, optional?: boolean }>} */
  const packagesOf = file => (existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')).packages : {})
  const installed = packagesOf(join(checkout, 'node_modules/.package-lock.json'))
  return Object.entries(packagesOf(join(checkout, 'package-lock.json'))).every(
    ([path, { version, optional }]) =>
      path === '' || (path in installed ? installed[path]?.version === version : optional),
  )
}

/**
 * Bundles the daemon, and the modules that it loads on demand. `instead` maps source paths to replacements, which tests
 * use to build misbehaving daemons.
 * @param {string} outfile
 * @param {Record<string, string>} [instead]
 * @param {string} [version] instead of package.json's
 */
export async function bundleDaemon(outfile, instead = {}, version = undefined) {
  const jobs = jobsInThreads()
  await build({
    ...common(version),
    entryPoints: ['daemon/app/start.ts'],
    outfile,
    format: 'esm',
    banner: { js: `${DAEMON_HEADER}\n${NODE_CHECK}${FROM_COMMONJS}` },
    plugins: [requiredBuiltins()],
  })
  await build({
    ...asFunction(common(version)),
    entryPoints: ['daemon/app/main.ts'],
    outfile: join(dirname(outfile), 'fleetd-daemon.js'),
    // classic-level finds its native prebuild beside its own package.json, so it stays outside the bundle.
    external: ['classic-level'],
    alias: { 'msgpackr-extract': './protocol/codec/msgpack-strings.ts' },
    plugins: [
      onlyEnglish(),
      jobs.plugin,
      lazyLibraries(),
      withoutWasmHash(),
      requiredBuiltins(),
      {
        name: 'instead',
        setup({ onResolve }) {
          onResolve({ filter: /^\./ }, ({ path, resolveDir, importer, kind }) => {
            const source = relative('.', resolve(resolveDir, path))
            if (kind === 'dynamic-import' && source in APART) return { path: `./${APART[source]}`, external: true }
            const other = instead[source]
            return other === undefined || importer === resolve(other) ? undefined : { path: resolve(other) }
          })
        },
      },
    ],
  })
  chmodSync(outfile, 0o755)
  for (const [source, name] of Object.entries({ ...APART, ...HELPERS }))
    await build({
      ...common(version),
      entryPoints: [source],
      outfile: join(dirname(outfile), name),
      format: 'esm',
      banner: { js: FROM_COMMONJS },
      plugins: [smallerFastify(), requiredBuiltins()],
    })
  await build({
    ...common(version),
    entryPoints: Object.fromEntries(LAZY_LIBRARIES.map(name => [`fleetd-${name}`, name])),
    outdir: dirname(outfile),
    outExtension: { '.js': '.cjs' },
    format: 'cjs',
  })
  await Promise.all([...jobs.found].map(([name, source]) => bundleJob(source, join(dirname(outfile), name), version)))
  saveCodeCache(resolve(dirname(outfile)))
}

/**
 * Makes a bundle one function, as daemon/app/code-cache.ts expects.
 * @param {import('esbuild').BuildOptions} options
 * @returns {import('esbuild').BuildOptions}
 */
function asFunction(options) {
  return {
    ...options,
    format: 'cjs',
    banner: { js: '(function(require,module,__meta){"use strict";' },
    footer: { js: '})' },
    define: { ...options.define, 'import.meta': '__meta' },
    // Code from a cache cannot use `import()`.
    supported: { 'dynamic-import': false },
  }
}

/**
 * Loads the daemon's modules without starting it, and saves their bytecode. V8's flags make the file the same in every
 * build.
 * @param {string} directory
 */
function saveCodeCache(directory) {
  const loader = pathToFileURL(join(import.meta.dirname, 'daemon/app/code-cache.ts'))
  const script = `(await import(${JSON.stringify(loader)})).saveCache(process.argv[1])`
  execFileSync(process.execPath, ['--predictable', '--random-seed=1', '--eval', script, directory], { env: {} })
}

/**
 * Replaces each of LAZY_LIBRARIES with a stub that calls `require` on the library's separate bundle. Marking the
 * library as external would instead load it at startup.
 * @returns {import('esbuild').Plugin}
 */
function lazyLibraries() {
  const namespace = 'lazy-library'
  return {
    name: namespace,
    setup({ onResolve, onLoad }) {
      onResolve({ filter: new RegExp(`^(${LAZY_LIBRARIES.join('|')})$`) }, ({ path }) => ({ path, namespace }))
      onResolve({ filter: /./, namespace }, ({ path }) => ({ path, external: true }))
      onLoad({ filter: /./, namespace }, ({ path }) => ({ contents: `module.exports=require('./fleetd-${path}.cjs')` }))
    },
  }
}

/**
 * Noise loads a WebAssembly SHA-256 that it does not use under Node.
 * @returns {import('esbuild').Plugin}
 */
function withoutWasmHash() {
  const sha256 = "import { hash } from 'node:crypto'; export const digest = data => hash('sha256', data, 'buffer')"
  return {
    name: 'without-wasm-hash',
    setup({ onLoad }) {
      onLoad({ filter: /\/@chainsafe\/as-sha256\/.*index\.js$/ }, () => ({ contents: sha256 }))
    },
  }
}

/**
 * Loads Node's own modules with `require`. An import reads every lazy export, which opens stdin and loads Web Crypto,
 * file streams and more.
 * @returns {import('esbuild').Plugin}
 */
function requiredBuiltins() {
  const namespace = 'required-builtin'
  return {
    name: namespace,
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /^(node:)?[a-z_0-9/]+$/ }, ({ path, kind }) =>
        kind === 'import-statement' && isBuiltin(path)
          ? { path: path.replace(/^(node:)?/, 'node:'), namespace }
          : undefined,
      )
      onLoad({ filter: /./, namespace }, ({ path }) => {
        // Mark each read as pure, so that the bundler drops the exports that nothing imports and their lazy getters
        // never run.
        const exports = Object.keys(createRequire(import.meta.url)(path))
          .filter(name => /^[\w$]+$/.test(name) && name !== 'default')
          .map(name => `const _${name} = /* @__PURE__ */ read('${name}'); export { _${name} as ${name} }`)
        const loaded = `const builtin = require('${path}'), read = name => builtin[name]; export default builtin`
        return { contents: [loaded, ...exports].join('\n') }
      })
    },
  }
}

/**
 * Leaves out the JSON Schema compilers, logger, test client, plugin version check and HTTP/2 of Fastify. None is used,
 * and loading them would block the event loop for most of the first request.
 * @returns {import('esbuild').Plugin}
 */
function smallerFastify() {
  const namespace = 'left-out'
  const filter = /^(@fastify\/(ajv|fast-json-stringify)-compiler|light-my-request|pino|semver|node:http2)$/
  return {
    name: 'smaller-fastify',
    setup({ onResolve, onLoad }) {
      onResolve({ filter }, ({ path, importer }) =>
        importer.includes('/node_modules/fastify/') ? { path, namespace } : undefined,
      )
      onLoad({ filter, namespace }, ({ path }) => ({
        contents: `module.exports = Object.assign(() => () => { throw new Error('${path} is not bundled') }, { stdSerializers: {}, symbols: {} })`,
      }))
    },
  }
}

/**
 * zod's messages in other languages are a tenth of the bundle, and are never shown.
 * @returns {import('esbuild').Plugin}
 */
function onlyEnglish() {
  return {
    name: 'only-english',
    setup({ onResolve }) {
      onResolve({ filter: /\/locales\/index\.js$/ }, ({ resolveDir, importer }) =>
        /\/zod\/v4\//.test(importer) ? { path: resolve(resolveDir, '../locales/en.js') } : undefined,
      )
    },
  }
}

/**
 * Replaces each `NAME.job.ts` with a stub that runs it in a thread (daemon/base/jobs/messages.ts). `found` maps the
 * bundles that the stubs expect to their sources.
 * @returns {{ plugin: import('esbuild').Plugin, found: Map<string, string> }}
 */
function jobsInThreads() {
  const found = new Map()
  /** @type {import('esbuild').Plugin['setup']} */
  const setup = ({ onLoad }) =>
    onLoad({ filter: /\.job\.ts$/ }, ({ path }) => {
      const name = `fleetd-${basename(path, '.job.ts')}.js`
      if (found.has(name)) throw new Error(`${path} and ${found.get(name)} have the same name`)
      found.set(name, path)
      const contents = `import { inThread } from './daemon/base/jobs/in-thread.ts'
        export const run = inThread(new URL('./${name}', import.meta.url))`
      return { contents, resolveDir: '.' }
    })
  return { plugin: { name: 'jobs-in-threads', setup }, found }
}

/**
 * Bundles a `NAME.job.ts` file as the entry point of a worker thread.
 * @param {string} source
 * @param {string} outfile
 * @param {string} [version] overrides the version in package.json
 */
export async function bundleJob(source, outfile, version = undefined) {
  const contents = `import { serve } from './daemon/base/jobs/serve.ts'
    import { run } from ${JSON.stringify(resolve(source))}
    await serve(run)`
  await build({
    ...common(version),
    stdin: { contents, resolveDir: '.' },
    outfile,
    format: 'esm',
    banner: { js: FROM_COMMONJS },
    // The debug library does without it, and would otherwise get a development dependency's copy.
    external: ['supports-color'],
    plugins: [onlyEnglish(), requiredBuiltins()],
  })
}

/**
 * Builds an image of fleetd for the `agent` driver: the daemon, its separate modules, the page and the native module.
 * @param {string} directory
 * @param {{ version?: string | undefined, instead?: Record<string, string> }} [options]
 */
export async function bundleAgent(directory, { version, instead } = {}) {
  await bundleNative(directory)
  await bundleDaemon(join(directory, 'fleetd.js'), instead, version)
  await bundlePage(join(directory, 'page'))
}

/**
 * Writes classic-level into `directory`/node_modules: its JavaScript as one bundle, and its native modules. Adds
 * those of koffi.
 * @param {string} directory
 */
async function bundleNative(directory) {
  const name = 'classic-level'
  const from = join(import.meta.dirname, 'node_modules', name)
  const into = join(directory, 'node_modules', name)
  const { version } = JSON.parse(readFileSync(join(from, 'package.json'), 'utf8'))
  await build({ ...common(version), entryPoints: [join(from, 'index.js')], outdir: into, format: 'cjs' })
  writeFileSync(join(into, 'package.json'), `${JSON.stringify({ name, version, main: 'index.js' })}\n`)
  const present = NATIVE_MODULES.filter(path => existsSync(join(from, path)))
  for (const path of present) cpSync(join(from, path), join(into, path), { recursive: true })
  for (const path of FFI_MODULES) {
    cpSync(join(import.meta.dirname, path), join(directory, path))
    inputs?.add(path)
  }
}

/** @param {string} outdir */
function copyLauncher(outdir) {
  copyFileSync('daemon/host/launcher/fleetd-launcher.sh', join(outdir, 'fleetd-launcher'))
  chmodSync(join(outdir, 'fleetd-launcher'), 0o755)
}

/**
 * Bundles fleetctl, split at its dynamic imports so that quick commands do not load schemas and archive formats.
 * @param {string} outdir
 * @param {string} [version] instead of package.json's
 */
async function bundleControl(outdir, version) {
  await build({
    ...common(version),
    entryPoints: { fleetctl: 'cli/main.ts' },
    outdir,
    format: 'esm',
    splitting: true,
    chunkNames: 'fleetctl-[hash]',
    minifyIdentifiers: true,
    plugins: [commanderWithoutProcesses(), lazySegmenter(), requiredBuiltins()],
    // A plain shebang, because scripts call fleetctl in loops and a shell wrapper slows each start.
    banner: { js: `#!/usr/bin/env node\n${NODE_CHECK}${FROM_COMMONJS}` },
  })
  chmodSync(`${outdir}/fleetctl.js`, 0o755)
}

/**
 * commander imports node:child_process for external subcommands. fleetctl has none, and loading it costs 5 ms.
 * @returns {import('esbuild').Plugin}
 */
function commanderWithoutProcesses() {
  const path = join(import.meta.dirname, 'cli/no-child-process.ts')
  return {
    name: 'commander-without-processes',
    setup({ onResolve }) {
      onResolve({ filter: /^node:child_process$/ }, ({ importer }) =>
        importer.includes('/node_modules/commander/') ? { path } : undefined,
      )
    },
  }
}

/**
 * fast-wrap-ansi creates an Intl.Segmenter as it loads, which reads ICU's data. It needs one only to split a long word
 * that is not ASCII.
 * @returns {import('esbuild').Plugin}
 */
function lazySegmenter() {
  const eager = 'new Intl.Segmenter()'
  return {
    name: 'lazy-segmenter',
    setup({ onLoad }) {
      onLoad({ filter: /\/fast-wrap-ansi\/lib\/main\.js$/ }, ({ path }) => ({
        contents: readFileSync(path, 'utf8').replace(eager, `{ segment: word => ${eager}.segment(word) }`),
      }))
    },
  }
}

/**
 * Bundles the web page's script and style sheet, and copies its two static files.
 * @param {string} outdir
 */
export async function bundlePage(outdir) {
  const from = 'daemon/api/web/page'
  await build({
    bundle: true,
    minify: true,
    entryPoints: { page: `${from}/main.tsx` },
    outdir,
    format: 'esm',
    target: ['es2022'],
    jsx: 'automatic',
    jsxImportSource: 'preact',
    legalComments: 'none',
    logLevel: 'warning',
  })
  await build({ minify: true, entryPoints: [`${from}/page.css`], outdir, logLevel: 'warning' })
  for (const file of ['index.html', 'icon.svg']) copyFileSync(`${from}/${file}`, `${outdir}/${file}`)
}

/**
 * @param {string} [version] instead of package.json's
 * @returns {import('esbuild').BuildOptions}
 */
function common(version = MANIFEST.version) {
  return {
    bundle: true,
    platform: 'node',
    target: `node${OLDEST_NODE}`,
    // Function names are not minified, so stack traces stay readable. esbuild's keepNames would cost 2 MB of memory.
    minifyWhitespace: true,
    minifySyntax: true,
    legalComments: 'none',
    define: { __VERSION__: JSON.stringify(version) },
    logLevel: 'warning',
  }
}
