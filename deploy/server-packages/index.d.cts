/** The absolute path of the program `duet`. */
export const binary: string;
