import * as z from 'zod'

/** A secret is named like the environment variable that carries it. */
export const secretName = z
  .string()
  .regex(/^[A-Za-z_][A-Za-z0-9_]{0,127}$/, 'expected the name of an environment variable, such as DATABASE_URL')
