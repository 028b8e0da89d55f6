import * as z from 'zod'

const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH', 'SIGKILL'] as const

/** A signal's name in any case, with or without `SIG`. */
export const stopSignal = z
  .string()
  .overwrite(name => `SIG${name.trim().toUpperCase().replace(/^SIG/, '')}`)
  .pipe(z.enum(STOP_SIGNALS))
