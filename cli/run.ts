import { type Command, CommanderError } from 'commander'
import { EXIT_CODE, FleetError, toFleetError } from '../protocol/errors.ts'
import { LOCAL } from './connection/contexts/store.ts'
import { type Context, createContext, type Terminal } from './context.ts'
import { combinationWarnings, flagWarnings } from './input/flag-warnings.ts'
import { plain } from './output/text.ts'
import { printWarnings } from './output/warnings.ts'
import { createProgram, pathOf, printTo, recordFlags } from './program.ts'
import { withoutKeys } from './trust/keys/source.ts'
import { VERSION } from './version.ts'

/** Exit code 128 + SIGINT, by shell convention. */
const INTERRUPTED = 130
const USAGE = 2

/** Runs one command line and returns its exit code. */
export async function run(argv: readonly string[], terminal: Terminal, interrupted: AbortSignal): Promise<number> {
  // The completion scripts call this hidden command (see `fleetctl completion`).
  if (argv[0] === '__complete')
    return (await import('./completion/index.ts')).complete(argv.slice(1), terminal, interrupted)
  // `fleetctl help image build` is `fleetctl image build --help`.
  if (argv[0] === 'help') return run([...argv.slice(1), '--help'], terminal, interrupted)
  let code = 0
  let what = ''
  /**
   * Warnings held back until the command ends. If a command fails with --format json, stderr must contain only the
   * error object.
   */
  let heldWarnings: string[] = []
  const program: Command = createProgram(VERSION, argv, async (name, options, load, args) => {
    what = name
    // Run the `context` commands with the local context, so that they work even if the selected context is missing.
    const chosen = name.startsWith('context ') ? { ...options, context: LOCAL } : options
    const isForOneHost = changesOneHost(name, args.at(-1) as object) || WITHOUT_FAILOVER.includes(name)
    const context = createContext({ ...chosen, isForOneHost }, terminal, interrupted, async own =>
      (await import('./trust/index.ts')).proverOf(own),
    )
    checkSelection(name, args.at(-1) as object, context)
    const warnings = [...flagWarnings(uses, argv), ...combinationWarnings(context, args.at(-1) as object)].map(text =>
      withoutKeys(text, argv),
    )
    if (context.json) heldWarnings = warnings
    else printWarnings(context, warnings)
    const action = await load()
    try {
      code = (await action(context, ...(args as never[]))) ?? 0
      printWarnings(context, heldWarnings)
    } catch (error) {
      // Aborted operations throw all sorts of errors, so report the abort's reason instead.
      throw context.signal.aborted ? context.signal.reason : error
    } finally {
      await context.close()
    }
  })
  printTo(program, terminal.stdout)
  const uses = recordFlags(program)
  try {
    await program.parseAsync(argv as string[], { from: 'user' })
    return code
  } catch (thrown) {
    if (thrown instanceof CommanderError) {
      if (thrown.exitCode === 0) return 0
      if (thrown.code === 'commander.help') {
        terminal.stderr.write(commandIn(program, argv).helpInformation())
        return USAGE
      }
      const named = pathOf(commandIn(program, argv))
      report(usageError(thrown, named), named, argv, terminal)
      return USAGE
    }
    if (interrupted.aborted) return INTERRUPTED
    const error = toFleetError(thrown)
    report(error, what, argv, terminal, heldWarnings)
    return EXIT_CODE[error.code] ?? 1
  }
}

/**
 * Commands that act on the daemon's own host. To avoid changing the wrong host, they accept a remote daemon only if the
 * user selects it explicitly. Being the current context is not enough.
 */
const FOR_ONE_HOST = ['shutdown', 'leave', 'join', 'report']

/** Further commands that change only the daemon's own host. They accept the current context, but only its first host. */
const WITHOUT_FAILOVER = ['init', 'image pin', 'image unpin', 'image rm', 'image gc']

const changesOneHost = (command: string, flags: object): boolean =>
  FOR_ONE_HOST.includes(command) || (command === 'tags' && ('set' in flags || 'delete' in flags))

function checkSelection(command: string, flags: object, { selection, options, terminal, json }: Context): void {
  const { source, context, endpoint } = selection
  if (source === 'current' && changesOneHost(command, flags) && !endpoint.address.startsWith('unix:'))
    throw new FleetError(
      'bad-input',
      `this command changes a single host, so you must choose the host explicitly; the current context points to ${endpoint.address}: pass --context ${context!.name} for that host, or --context ${LOCAL} for this machine`,
    )
  if (source === 'address' && options.api === undefined && context !== undefined && !json)
    terminal.stderr.write(plain(`warning: FLEETCTL_API overrides the address of context ${context.name}`) + '\n')
}

function report(
  error: FleetError,
  what: string,
  argv: readonly string[],
  { stderr }: Terminal,
  warnings: readonly string[] = [],
): void {
  const message = withoutKeys(error.message, argv)
  if (wantsJson(argv)) {
    stderr.write(
      JSON.stringify({
        error: { ...error.detail, code: error.code, message },
        ...(warnings.length > 0 && { warnings }),
      }) + '\n',
    )
    return
  }
  // `detail.more` lists further problems, if there are several.
  const more = Array.isArray(error.detail.more) ? error.detail.more.map(each => withoutKeys(String(each), argv)) : []
  for (const line of [message, ...more]) stderr.write(`fleetctl: ${what === '' ? '' : `${what}: `}${plain(line)}\n`)
}

/** Joins commander's error and its suggestion into one line. */
function usageError(error: CommanderError, what: string): FleetError {
  // Replace commander's message, because it quotes the unexpected argument, which may be the secret's value.
  if (what === 'secret set' && ['commander.unknownOption', 'commander.excessArguments'].includes(error.code))
    return new FleetError(
      'bad-input',
      'unexpected argument or option; give the value on standard input or with --from-file; see fleetctl secret set --help',
    )
  const [sentence = '', meant = ''] = error.message.replace(/^error: /, '').split('\n')
  const suggestion = meant.replace(
    /^\((.*)\?\)$/,
    (_, text: string) => `; ${text.replace('Did you mean one of', 'did you mean').replace('Did', 'did')}?`,
  )
  const more = meant === '' ? `; see fleetctl ${what === '' ? '' : `${what} `}--help` : suggestion
  return new FleetError('bad-input', sentence.replace(/\.$/, '').replace('is invalid. ', 'is invalid: ') + more)
}

/** The deepest command that `argv` names, for reporting a usage error. */
function commandIn(program: Command, argv: readonly string[]): Command {
  let command = program
  for (const [at, word] of argv.entries()) {
    if (word.startsWith('-') || takesValue(argv[at - 1])) continue
    const next = command.commands.find(candidate => candidate.name() === word)
    if (next === undefined) break
    command = next
  }
  return command
}

const takesValue = (word: string | undefined): boolean =>
  word !== undefined &&
  ['--api', '--context', '--api-token-file', '--api-fingerprint', '--format', '--timeout', '--key'].includes(word)

/** Whether --format json was given. Reads `argv` directly, so that it also works when parsing failed. */
function wantsJson(argv: readonly string[]): boolean {
  const own = argv.includes('--') ? argv.slice(0, argv.indexOf('--')) : argv
  return own.some((word, at) => /^--format=json$/i.test(word === '--format' ? `${word}=${own[at + 1]}` : word))
}
