// sshd passes the command to the user's login shell, and shells treat single-quoted text differently: csh rejects line
// breaks and "!", and fish interprets backslashes. These characters are therefore sent as octal escapes, which sh then
// decodes.

const UNPORTABLE = /[\n\r!'\\]/g
/**
 * Splits a command into short pieces, because BSD's csh rejects long words. Prefers to split at spaces, so that the
 * command stays readable in `ps` output.
 */
const WORD = /.{1,200}(?:\s|$)|.{1,200}/gsu

const quote = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`
const octal = (character: string): string => `\\0${character.charCodeAt(0).toString(8).padStart(3, '0')}`

/** Builds a command line that runs `script` under sh with `args`. It works in sh, bash, zsh, csh, tcsh and fish. */
export function remoteCommand(script: string, args: readonly string[]): string {
  const command = `exec sh -c ${[script, 'fleetctl', ...args].map(quote).join(' ')}`
  const words = command.match(WORD)!.map(word => `'${word.replaceAll(UNPORTABLE, octal)}'`)
  return `exec sh -c 'eval "$(printf %b "$@")"' fleetctl ${words.join(' ')}`
}
