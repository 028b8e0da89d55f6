import * as z from 'zod'

const noNul = (text: string): boolean => !text.includes('\0')

/** Text that can be an argument or the value of an environment variable. */
export const text = z.string().refine(noNul, 'expected text without NUL characters')

/** A command line for /bin/sh. */
export const commandLine = text.min(1)

export const EXPECTED_COMMAND = 'expected a command line, or a list of the program and its arguments'

/** A command: either an argument list, which is executed directly, or a string, which /bin/sh runs. */
export const command = z.union([z.array(text).min(1), commandLine], { error: EXPECTED_COMMAND })

export const variableName = z.string().regex(/^[^=\0]+$/, 'expected the name of a variable')

const staysInside = (path: string): boolean =>
  path.split('/').every(part => part !== '' && part !== '.' && part !== '..')
const NOT_INSIDE = 'expected a relative path inside the image, such as var/cache'

export const relativePath = text.min(1).max(1024).refine(staysInside, NOT_INSIDE)

/** Like `relativePath`, but may start with `./` or end with a slash. */
export const writablePath = text
  .max(1024)
  .transform(path => path.replace(/^\.\//, ''))
  .refine(path => staysInside(path.replace(/\/$/, '')), NOT_INSIDE)
