// sshd hands a command to the user's login shell, and shells disagree about single quotes: csh allows no line break or
// "!" in them, and fish reads backslashes. Those characters therefore travel as octal escapes, which sh then decodes.

const UNPORTABLE = /[\n\r!'\\]/g
/** Splits a command into short pieces, as BSD's csh rejects long words. Splitting at spaces keeps `ps` readable. */
const WORD = /.{1,200}(?:\s|$)|.{1,200}/gsu

const quote = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`
const octal = (character: string): string => `\\0${character.charCodeAt(0).toString(8).padStart(3, '0')}`

/** Builds a command line that runs `script` under sh with `args`. It works in sh, bash, zsh, csh, tcsh and fish. */
export function remoteCommand(script: string, args: readonly string[]): string {
  const command = `exec sh -c ${[script, 'fleetctl', ...args].map(quote).join(' ')}`
  const words = command.match(WORD)!.map(word => `'${word.replaceAll(UNPORTABLE, octal)}'`)
  return `exec sh -c 'eval "$(printf %b "$@")"' fleetctl ${words.join(' ')}`
}
