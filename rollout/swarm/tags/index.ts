export { createRegister, type Register } from './register.ts'
