/** Imports a package of this folder, for code that is somewhere else. */
export const load = (name) => import(name)
