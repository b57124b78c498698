// Commands of the plugin. plugin.json has their names, their numbers of arguments and their keys.
package main

import "example.com/plugin/tenure"

// add adds points to a player, and returns the new rank.
func add(args []string) (any, error) {
	board, player, points := args[0], args[1], args[2]
	if _, err := tenure.Call("ZINCRBY", board, points, player); err != nil {
		return nil, err
	}
	return tenure.Call("ZREVRANK", board, player)
}

func init() {
	tenure.Handle("BOARD.ADD", add)
}

func main() {}
