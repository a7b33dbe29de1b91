package advice

// Remedy says what to change if no command helps, as in "undo the change".
func Remedy(text string) Hint { return Hint{Purpose: text} }
